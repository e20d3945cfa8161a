// javascript.js javascript|kafkajs URL: Confluent's JavaScript client, or kafkajs'. See ../clients for the jobs.
const fs = require('fs')
const readline = require('readline')

const [name, url] = process.argv.slice(2)

function confluent() {
  const sr = require('@confluentinc/schemaregistry')
  const pb = require('@bufbuild/protobuf')
  const { FileDescriptorSetSchema } = require('@bufbuild/protobuf/wkt')
  const { VALUE } = sr.SerdeType
  const files = job => pb.createFileRegistry(pb.fromBinary(FileDescriptorSetSchema, fs.readFileSync(job.descriptors)))
  const connect = () => new sr.SchemaRegistryClient({ baseURLs: [url] })
  return {
    async write(job) {
      const client = connect()
      if (job.format === 'PROTOBUF') {
        const type = files(job).getMessage(job.message)
        const serializer = new sr.ProtobufSerializer(client, VALUE, { autoRegisterSchemas: true })
        serializer.registry.add(type)
        return serializer.serialize(job.topic, pb.fromJson(type, job.value))
      }
      for (const { subject, schema, schemaType, references } of job.schemas) {
        await client.register(subject, { schema, schemaType, references })
      }
      const Serializer = job.format === 'AVRO' ? sr.AvroSerializer : sr.JsonSerializer
      return new Serializer(client, VALUE, { useLatestVersion: true, validate: true }).serialize(job.topic, job.value)
    },
    async read(job, bytes) {
      const classes = { AVRO: sr.AvroDeserializer, JSON: sr.JsonDeserializer, PROTOBUF: sr.ProtobufDeserializer }
      const value = await new classes[job.format](connect(), VALUE, { validate: true }).deserialize(job.topic, bytes)
      return job.format === 'PROTOBUF' ? pb.toJson(files(job).getMessage(job.message), value) : value
    },
  }
}

function kafkajs() {
  const { SchemaRegistry } = require('@kafkajs/confluent-schema-registry')
  return {
    async write(job) {
      const client = new SchemaRegistry({ host: url })
      let registered
      for (const { subject, schema, references } of job.schemas) {
        registered = await client.register({ type: job.format, schema, references }, { subject })
      }
      // protobufjs takes enums only as numbers.
      const value = job.format === 'PROTOBUF' ? JSON.parse(JSON.stringify(job.value).replace('"PAID"', 1)) : job.value
      return client.encode(registered.id, value)
    },
    read: (job, bytes) => new SchemaRegistry({ host: url }).decode(bytes),
  }
}

async function main() {
  const { write, read } = name === 'kafkajs' ? kafkajs() : confluent()
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const job = JSON.parse(line)
    try {
      const result = job.hex ? await read(job, Buffer.from(job.hex, 'hex')) : (await write(job)).toString('hex')
      console.log(JSON.stringify({ result }))
    } catch (error) {
      console.log(JSON.stringify({ error: String(error) }))
    }
  }
}

main()
