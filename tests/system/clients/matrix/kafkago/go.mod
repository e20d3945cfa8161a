module vltava/matrix/kafkago

go 1.26.0

require github.com/segmentio/kafka-go v0.4.51

require (
	github.com/klauspost/compress v1.15.9 // indirect
	// kafka-go asks for v4.1.15, which rejects valid block checksums, as aiokafka writes them.
	github.com/pierrec/lz4/v4 v4.1.33 // indirect
)
