// Creates a topic, produces three orders, and consumes them in a group.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const topic = "orders-go"

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	servers := cmp.Or(os.Getenv("BOOTSTRAP_SERVERS"), "127.0.0.1:9092")
	seeds := kgo.SeedBrokers(strings.Split(servers, ",")...)

	// By default the producer is idempotent, and waits for all in-sync replicas.
	producer, err := kgo.NewClient(seeds, kgo.DefaultProduceTopic(topic))
	if err != nil {
		return err
	}
	defer producer.Close()

	// A replication factor of -1 is the cluster's default.
	_, err = kadm.NewClient(producer).CreateTopic(ctx, 1, -1, nil, topic)
	if err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
		return fmt.Errorf("creating the topic: %w", err)
	}

	orders := []*kgo.Record{
		kgo.KeyStringRecord("alice", "tea"),
		kgo.KeyStringRecord("bob", "coffee"),
		kgo.KeyStringRecord("carol", "water"),
	}
	if err := producer.ProduceSync(ctx, orders...).FirstErr(); err != nil {
		return fmt.Errorf("producing: %w", err)
	}

	return consume(ctx, seeds, len(orders))
}

func consume(ctx context.Context, seeds kgo.Opt, remaining int) error {
	consumer, err := kgo.NewClient(
		seeds,
		kgo.ConsumerGroup("kitchen-go"),
		kgo.ConsumeTopics(topic),
		kgo.DisableAutoCommit(),
	)
	if err != nil {
		return err
	}
	defer consumer.Close()

	for remaining > 0 {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("consuming: %w", err)
		}

		for _, record := range fetches.Records() {
			fmt.Printf("offset %d: %s ordered %s\n", record.Offset, record.Key, record.Value)
			remaining--
		}

		// Commit after processing: a crash then repeats an order instead of losing it.
		if err := consumer.CommitUncommittedOffsets(ctx); err != nil {
			return fmt.Errorf("committing: %w", err)
		}
	}
	return nil
}
