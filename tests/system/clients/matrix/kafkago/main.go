// The kafka-go leg. Arguments: BOOTSTRAP PREFIX [SCENARIO...]; prints RESULT lines (see
// ../scenario.py). With "BOOTSTRAP --read TOPIC" it prints the records of partition 0 instead.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
)

const name = "kafkago"

var (
	brokers []string
	client  *kafka.Client
	// Ends the current scenario.
	ctx context.Context
)

func must(err error, what string) {
	if err != nil {
		panic(fmt.Errorf("%s: %w", what, err))
	}
}

func equal[T any](got, want T, what string) {
	if g, w := fmt.Sprint(got), fmt.Sprint(want); g != w {
		panic(fmt.Errorf("%s: got %.200s, want %.200s", what, g, w))
	}
}

// retry repeats a step that fails until a topic has a leader, or a group a coordinator.
func retry(what string, step func() error) {
	for err := step(); err != nil; err = step() {
		if ctx.Err() != nil {
			must(err, what)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func create(topic string, partitions int) {
	replicas, err := strconv.Atoi(os.Getenv("REPLICAS"))
	if err != nil {
		replicas = 1
	}
	response, err := client.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{
		{Topic: topic, NumPartitions: partitions, ReplicationFactor: replicas}}})
	must(err, "create "+topic)
	must(response.Errors[topic], "create "+topic)
	for partition := range partitions {
		endOffset(topic, partition)
	}
}

func endOffset(topic string, partition int) (end int64) {
	retry("end offset", func() error {
		response, err := client.ListOffsets(ctx, &kafka.ListOffsetsRequest{
			Topics: map[string][]kafka.OffsetRequest{topic: {kafka.LastOffsetOf(partition)}}})
		if err != nil {
			return err
		}
		end = response.Topics[topic][0].LastOffset
		return response.Topics[topic][0].Error
	})
	return end
}

func messages(count int, value func(int) string) (out []kafka.Message) {
	for i := range count {
		out = append(out, kafka.Message{Value: []byte(value(i))})
	}
	return out
}

func values(in []kafka.Message) (out []string) {
	for _, message := range in {
		out = append(out, string(message.Value))
	}
	return out
}

func produce(topic string, codec kafka.Compression, batch []kafka.Message) {
	writer := &kafka.Writer{
		Addr: client.Addr, Topic: topic, Compression: codec, RequiredAcks: kafka.RequireAll,
		Balancer: &kafka.RoundRobin{}, BatchTimeout: 10 * time.Millisecond,
		AllowAutoTopicCreation: true,
	}
	defer writer.Close()
	retry("produce", func() error {
		err := writer.WriteMessages(ctx, batch...)
		// Only a missing topic or leader proves that nothing was written.
		if !errors.Is(err, kafka.UnknownTopicOrPartition) && !errors.Is(err, kafka.LeaderNotAvailable) {
			must(err, "produce")
		}
		return err
	})
}

func newReader(topic, group string) *kafka.Reader {
	return kafka.NewReader(kafka.ReaderConfig{
		Brokers: brokers, Topic: topic, GroupID: group, MaxWait: 200 * time.Millisecond,
		JoinGroupBackoff: 200 * time.Millisecond,
	})
}

// readAll reads partition 0 up to its present end.
func readAll(topic string) (out []kafka.Message) {
	reader := newReader(topic, "")
	defer reader.Close()
	for end := endOffset(topic, 0); reader.Offset() < end; {
		message, err := reader.ReadMessage(ctx)
		must(err, fmt.Sprintf("read after %d records", len(out)))
		out = append(out, message)
	}
	return out
}

// codec also reads what the other clients have written to the shared topic.
func codec(codec kafka.Compression) func(string) {
	return func(topic string) {
		own := messages(200, func(i int) string {
			return strings.Repeat(fmt.Sprintf("%s-%06d-", name, i), 20)
		})
		produce(topic, codec, own)
		found := slices.DeleteFunc(values(readAll(topic)),
			func(value string) bool { return !strings.HasPrefix(value, name+"-") })
		equal(found, values(own), "own records, in order")
	}
}

func fields(topic string) {
	create(topic, 1)
	sent := kafka.Message{
		Key: []byte("key"), Value: []byte("value"), Time: time.Now().Add(-time.Minute),
		Headers: []kafka.Header{{Key: "a", Value: []byte("1")}, {Key: "a", Value: []byte("2")}},
	}
	produce(topic, 0, []kafka.Message{sent})
	got := readAll(topic)[0]
	equal(got.Key, sent.Key, "key")
	equal(got.Value, sent.Value, "value")
	equal(got.Headers, sent.Headers, "headers")
	equal(got.Time.UnixMilli(), sent.Time.UnixMilli(), "timestamp")
}

func seekTime(topic string) {
	create(topic, 1)
	start, batch := time.Now().Add(-time.Hour), messages(5, strconv.Itoa)
	for i := range batch {
		batch[i].Time = start.Add(time.Duration(i) * time.Minute)
	}
	produce(topic, 0, batch)
	reader := newReader(topic, "")
	defer reader.Close()
	must(reader.SetOffsetAt(ctx, start.Add(150*time.Second)), "seek")
	message, err := reader.ReadMessage(ctx)
	must(err, "read")
	equal(string(message.Value), "3", "the first record after the time")
}

// group has a second member resume at the offsets that the first committed.
func group(topic string) {
	create(topic, 4)
	sent := messages(40, strconv.Itoa)
	produce(topic, 0, sent)
	var seen []kafka.Message
	for range 2 {
		member := newReader(topic, topic)
		for range len(sent) / 2 {
			message, err := member.ReadMessage(ctx)
			must(err, "read and commit")
			seen = append(seen, message)
		}
		must(member.Close(), "leave")
	}
	equal(slices.Sorted(slices.Values(values(seen))), slices.Sorted(slices.Values(values(sent))),
		"each record once")
}

func withTimeout(scenario func(string), topic string) {
	var cancel context.CancelFunc
	ctx, cancel = context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	scenario(topic)
}

func run(title string, scenario func(string)) {
	topic := fmt.Sprintf("%s-%s-%s", os.Args[2], name, title)
	if strings.HasPrefix(title, "codec-") {
		topic = os.Args[2] + "-" + title
	}
	began := time.Now()
	defer func() {
		verdict, detail := "ok", ""
		if problem := recover(); problem != nil {
			verdict, detail = "fail", strings.Join(strings.Fields(fmt.Sprint(problem)), " ")
		}
		fmt.Printf("RESULT\t%s\t%s\t%s\t%.1f\n", title, verdict, detail, time.Since(began).Seconds())
	}()
	withTimeout(scenario, topic)
}

func printRecords(topic string) {
	for _, message := range readAll(topic) {
		fmt.Printf("%s=%s\n", message.Key, message.Value)
	}
}

func main() {
	brokers = strings.Split(os.Args[1], ",")
	client = &kafka.Client{
		Addr: kafka.TCP(brokers...), Transport: &kafka.Transport{MetadataTTL: 200 * time.Millisecond},
	}
	if os.Args[2] == "--read" {
		withTimeout(printRecords, os.Args[3])
		return
	}
	for _, scenario := range []struct {
		title string
		run   func(string)
	}{
		{"codec-none", codec(0)}, {"codec-gzip", codec(kafka.Gzip)},
		{"codec-snappy", codec(kafka.Snappy)}, {"codec-lz4", codec(kafka.Lz4)},
		{"codec-zstd", codec(kafka.Zstd)}, {"fields", fields}, {"group", group},
		{"seek-time", seekTime},
	} {
		if len(os.Args) == 3 || slices.Contains(os.Args[3:], scenario.title) {
			run(scenario.title, scenario.run)
		}
	}
}
