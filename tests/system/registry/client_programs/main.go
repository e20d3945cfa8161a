// PROGRAM go|franz URL: Confluent's Go client, or franz-go's. See ../clients for the jobs.
package main

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"github.com/hamba/avro/v2"
	"github.com/jhump/protoreflect/desc"
	"github.com/jhump/protoreflect/desc/protoparse"
	validator "github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

type Job struct {
	Topic, Format, Message, Descriptors, Hex string
	Schemas                                  []sr.SubjectSchema
	Value                                    json.RawMessage
}

type Customer struct {
	Name string `avro:"name" json:"name"`
	Age  int    `avro:"age" json:"age"`
}

type Line struct {
	Price float64 `avro:"price" json:"price"`
}

type Order struct {
	Customer Customer        `avro:"customer" json:"customer"`
	Lines    []Line          `avro:"lines" json:"lines"`
	Extras   map[string]Line `avro:"extras" json:"extras"`
	State    string          `avro:"state" json:"state"`
	Note     *string         `avro:"note" json:"note"`
}

var ctx = context.Background()

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// empty stands in for generated code.
func (job Job) empty(name string) any {
	if job.Format != "PROTOBUF" {
		return &Order{}
	}
	var set descriptorpb.FileDescriptorSet
	check(proto.Unmarshal(must(os.ReadFile(job.Descriptors)), &set))
	found := must(must(protodesc.NewFiles(&set)).FindDescriptorByName(protoreflect.FullName(name)))
	return dynamicpb.NewMessage(found.(protoreflect.MessageDescriptor))
}

func confluentWrite(url string, job Job, value any) []byte {
	client := must(schemaregistry.NewClient(schemaregistry.NewConfig(url)))
	var serializer serde.Serializer
	if job.Format == "PROTOBUF" {
		serializer = must(protobuf.NewSerializer(client, serde.ValueSerde, protobuf.NewSerializerConfig()))
		return must(serializer.Serialize(job.Topic, value))
	}
	for _, entry := range job.Schemas {
		var info schemaregistry.SchemaInfo
		check(json.Unmarshal(must(json.Marshal(entry.Schema)), &info))
		must(client.Register(entry.Subject, info, false))
	}
	if job.Format == "AVRO" {
		config := avrov2.NewSerializerConfig()
		config.AutoRegisterSchemas, config.UseLatestVersion = false, true
		serializer = must(avrov2.NewSerializer(client, serde.ValueSerde, config))
	} else {
		config := jsonschema.NewSerializerConfig()
		config.AutoRegisterSchemas, config.UseLatestVersion, config.EnableValidation = false, true, true
		serializer = must(jsonschema.NewSerializer(client, serde.ValueSerde, config))
	}
	return must(serializer.Serialize(job.Topic, value))
}

func confluentRead(url string, job Job, data []byte) any {
	client := must(schemaregistry.NewClient(schemaregistry.NewConfig(url)))
	factory := func(_, name string) (any, error) { return job.empty(name), nil }
	switch job.Format {
	case "AVRO":
		reader := must(avrov2.NewDeserializer(client, serde.ValueSerde, avrov2.NewDeserializerConfig()))
		reader.MessageFactory = factory
		return must(reader.Deserialize(job.Topic, data))
	case "JSON":
		config := jsonschema.NewDeserializerConfig()
		config.EnableValidation = true
		reader := must(jsonschema.NewDeserializer(client, serde.ValueSerde, config))
		reader.MessageFactory = factory
		return must(reader.Deserialize(job.Topic, data))
	}
	reader := must(protobuf.NewDeserializer(client, serde.ValueSerde, protobuf.NewDeserializerConfig()))
	reader.MessageFactory = factory
	return must(reader.Deserialize(job.Topic, data))
}

// walk visits a schema after all that it refers to. franz-go leaves this, and the codecs, to its user.
func walk(client *sr.Client, name string, schema sr.Schema, visit func(name, text string)) {
	for _, to := range schema.References {
		walk(client, to.Name, must(client.SchemaByVersion(ctx, to.Subject, to.Version)).Schema, visit)
	}
	visit(name, schema.Schema)
}

func parseAvro(client *sr.Client, schema sr.Schema) (parsed avro.Schema) {
	var cache avro.SchemaCache
	walk(client, "", schema, func(_, text string) { parsed = must(avro.ParseWithCache(text, "", &cache)) })
	return parsed
}

func franzWrite(url string, job Job, value any) []byte {
	client := must(sr.NewClient(sr.URLs(url)))
	var created sr.SubjectSchema
	for _, entry := range job.Schemas {
		created = must(client.CreateSchema(ctx, entry.Subject, entry.Schema))
		if found := must(client.LookupSchema(ctx, entry.Subject, entry.Schema)); found.ID != created.ID {
			panic(fmt.Sprint("registered ", created.ID, ", but found ", found.ID))
		}
	}
	var index []int
	var payload []byte
	switch created.Type {
	case sr.TypeAvro:
		payload = must(avro.Marshal(parseAvro(client, created.Schema), value))
	case sr.TypeJSON:
		payload = must(json.Marshal(value))
	case sr.TypeProtobuf:
		message := value.(*dynamicpb.Message)
		payload = must(proto.Marshal(message))
		for at := protoreflect.Descriptor(message.Descriptor()); at.Parent() != nil; at = at.Parent() {
			index = slices.Insert(index, 0, at.Index())
		}
	}
	return append(must(new(sr.ConfluentHeader).AppendEncode(nil, created.ID, index)), payload...)
}

func franzRead(url string, _ Job, data []byte) any {
	client := must(sr.NewClient(sr.URLs(url)))
	var header sr.ConfluentHeader
	id, data, err := header.DecodeID(data)
	check(err)
	schema := must(client.SchemaByID(ctx, id))
	switch schema.Type {
	case sr.TypeAvro:
		var order Order
		check(avro.Unmarshal(parseAvro(client, schema), data, &order))
		return order
	case sr.TypeJSON:
		var value any
		check(json.Unmarshal(data, &value))
		compiler := validator.NewCompiler()
		walk(client, "main", schema, func(name, text string) {
			check(compiler.AddResource(name, must(validator.UnmarshalJSON(strings.NewReader(text)))))
		})
		check(must(compiler.Compile("main")).Validate(value))
		return value
	}
	index, data, err := header.DecodeIndex(data, 10)
	check(err)
	files := map[string]string{}
	walk(client, "main", schema, func(name, text string) { files[name] = text })
	parser := protoparse.Parser{Accessor: protoparse.FileContentsFromMap(files), LookupImport: desc.LoadFileDescriptor}
	found := must(parser.ParseFiles("main"))[0].UnwrapFile().Messages().Get(index[0])
	for _, at := range index[1:] {
		found = found.Messages().Get(at)
	}
	message := dynamicpb.NewMessage(found)
	check(proto.Unmarshal(data, message))
	return message
}

func run(name, url string, job Job) (answer map[string]any) {
	defer func() {
		if err := recover(); err != nil {
			answer = map[string]any{"error": fmt.Sprint(err)}
		}
	}()
	write, read := confluentWrite, confluentRead
	if name == "franz" {
		write, read = franzWrite, franzRead
	}
	if job.Hex != "" {
		value := read(url, job, must(hex.DecodeString(job.Hex)))
		if message, is := value.(proto.Message); is {
			value = json.RawMessage(must(protojson.Marshal(message)))
		}
		return map[string]any{"result": value}
	}
	value := job.empty(job.Message)
	if message, is := value.(proto.Message); is {
		check(protojson.Unmarshal(job.Value, message))
	} else {
		check(json.Unmarshal(job.Value, value))
	}
	return map[string]any{"result": hex.EncodeToString(write(url, job, value))}
}

func main() {
	for jobs := json.NewDecoder(os.Stdin); jobs.More(); {
		var job Job
		check(jobs.Decode(&job))
		check(json.NewEncoder(os.Stdout).Encode(run(os.Args[1], os.Args[2], job)))
	}
}
