// Many small producers and one consumer, by raw requests: so cheap that the brokers saturate first.
//
//   fleet HOST PORT TOPIC PRODUCERS BATCHES VALUE_BYTES RATE LEAD_SECONDS SECONDS [CA_FILE IDENTITY_FILE]
//
// Each producer is idempotent, uses acks=all, and has a connection to every broker. A request has BATCHES batches of
// one record, for different partitions. RATE is in records a second; 0 is a closed loop with one request in flight on
// each connection. The consumer uses fetch sessions, and fails on a missing or repeated offset. Latency counts from the
// time when a record was due until it is consumed.
//
// Prints a line when the measurement begins, one when it ends, and then the result as JSON. If it fails, it prints
// "acknowledged PARTITION END_OFFSET" for each partition instead.
#define _GNU_SOURCE
#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

#ifdef __aarch64__
#include <arm_acle.h>
#define CRC_WORD __crc32cd
#define CRC_BYTE __crc32cb
#else
#include <nmmintrin.h>
#define CRC_WORD _mm_crc32_u64
#define CRC_BYTE _mm_crc32_u8
#endif

enum { PRODUCE = 0, FETCH = 1, LIST_OFFSETS = 2, METADATA = 3, INIT_PRODUCER_ID = 22 };
enum { BROKERS_MAX = 9, IN_FLIGHT_MAX = 5, SAMPLES_MAX = 30000000, REQUEST_BYTES_MAX = 4 << 20, ATTEMPTS_MAX = 600 };
static constexpr int64_t SECOND = 1'000'000'000;

typedef struct {
  int id, port;
  char host[256];
  // Those that it leads.
  int *partitions, partition_count;
  // Those whose fetch offset has changed since the last fetch.
  int *moved, moved_count;
} Broker;

typedef struct {
  int64_t id;
  int *sequences;
} Producer;

typedef struct {
  int socket;
  SSL *tls;
  Broker *broker;
  // nullptr for the consumer.
  Producer *producer;
  int in_flight, session_id, session_epoch;
  uint8_t *received;
  size_t length, capacity;
} Connection;

static const char *topic;
static int batches, value_bytes;
static double rate;
static SSL_CTX *tls_context;

static Broker brokers[BROKERS_MAX];
static int broker_count, partition_count;
static int64_t *fetch_offsets, *acknowledged_ends;

static bool is_measuring;
static uint32_t latencies_us[SAMPLES_MAX];
static struct { int64_t records, requests, batch_bytes, fetches; } measured;

[[noreturn]] static void fail(const char *what, long code) {
  fprintf(stderr, "fleet: %s: %ld\n", what, code);
  ERR_print_errors_fp(stderr);
  for (int i = 0; acknowledged_ends && i < partition_count; i++) printf("acknowledged %d %ld\n", i, acknowledged_ends[i]);
  exit(1);
}

static void *allocate(size_t count, size_t size) {
  void *memory = calloc(count + 1, size);
  if (!memory) fail("out of memory", errno);
  return memory;
}

static int64_t now(clockid_t clock) {
  struct timespec time;
  clock_gettime(clock, &time);
  return time.tv_sec * SECOND + time.tv_nsec;
}

// Encoding. There is one request at a time.

static uint8_t request[REQUEST_BYTES_MAX], *writer;

static void put(int64_t value, int bytes) {
  while (bytes--) *writer++ = value >> 8 * bytes;
}

static void patch(uint8_t *field, int64_t value) {
  for (int i = 0; i < 4; i++) field[i] = value >> 8 * (3 - i);
}

static void put_string(const char *text) {
  put(strlen(text), 2);
  writer = mempcpy(writer, text, strlen(text));
}

static void put_varint(int value) {
  unsigned zigzag = (unsigned)value << 1 ^ value >> 31;
  for (; zigzag > 127; zigzag >>= 7) *writer++ = zigzag | 128;
  *writer++ = zigzag;
}

static int varint_bytes(int value) {
  return value < 1 << 6 ? 1 : value < 1 << 13 ? 2 : 3;
}

static void begin_request(int key, int version) {
  writer = request + 4;
  put(key, 2);
  put(version, 2);
  put(0, 4);  // correlation id
  put_string("fleet");
}

static void put_one_topic() {
  put(1, 4);
  put_string(topic);
}

static uint32_t crc32c(const uint8_t *at, const uint8_t *end) {
  uint64_t crc = 0xffffffff, word;
  for (; at + 8 <= end; at += 8) {
    memcpy(&word, at, 8);
    crc = CRC_WORD(crc, word);
  }
  while (at < end) crc = CRC_BYTE(crc, *at++);
  return ~crc;
}

// Decoding. There is one response at a time.

static const uint8_t *reader, *response_end;

static void skip(int64_t bytes) {
  if (bytes < 0 || bytes > response_end - reader) fail("a response is too short for a field of this size", bytes);
  reader += bytes;
}

static int64_t get(int bytes) {
  skip(bytes);
  uint64_t value = (int8_t)reader[-bytes];
  while (--bytes) value = value << 8 | reader[-bytes];
  return value;
}

static void skip_string() {
  int length = get(2);
  skip(length > 0 ? length : 0);
}

static void get_no_error(const char *api) {
  int code = get(2);
  if (code) fail(api, code);
}

static int get_partition() {
  int partition = get(4);
  if (partition < 0 || partition >= partition_count) fail("unknown partition", partition);
  return partition;
}

// Connections.

static void open_connection(Connection *connection, const char *host, int port) {
  struct addrinfo hints = {.ai_family = AF_INET, .ai_socktype = SOCK_STREAM}, *address;
  int error = getaddrinfo(host, nullptr, &hints, &address), on = 1;
  if (error) fail(gai_strerror(error), error);
  ((struct sockaddr_in *)address->ai_addr)->sin_port = htons(port);

  connection->socket = socket(AF_INET, SOCK_STREAM, 0);
  if (connect(connection->socket, address->ai_addr, address->ai_addrlen)) fail("connect", errno);
  setsockopt(connection->socket, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  freeaddrinfo(address);

  if (tls_context) {
    connection->tls = SSL_new(tls_context);
    SSL_set_fd(connection->tls, connection->socket);
    if (SSL_connect(connection->tls) != 1) fail("TLS handshake", errno);
  }
}

static void send_request(Connection *connection) {
  int size = writer - request;
  patch(request, size - 4);
  int sent = connection->tls ? SSL_write(connection->tls, request, size) : write(connection->socket, request, size);
  if (sent != size) fail("send", errno);
}

static void receive(Connection *connection) {
  // A TLS record must fit, as epoll does not see what remains of one.
  if (connection->capacity - connection->length < SSL3_RT_MAX_PLAIN_LENGTH) {
    connection->capacity = 2 * (connection->capacity + SSL3_RT_MAX_PLAIN_LENGTH);
    connection->received = realloc(connection->received, connection->capacity);
    if (!connection->received) fail("out of memory", errno);
  }

  uint8_t *space = connection->received + connection->length;
  int room = connection->capacity - connection->length;
  int got = connection->tls ? SSL_read(connection->tls, space, room) : read(connection->socket, space, room);
  if (got > 0) connection->length += got;
  else if (!connection->tls || SSL_get_error(connection->tls, got) != SSL_ERROR_WANT_READ) fail("closed", errno);
}

// Whether a whole response has arrived. If so, `reader` is at its body.
static bool open_response(Connection *connection) {
  if (connection->length < 4) return false;
  reader = connection->received;
  response_end = reader + connection->length;

  int64_t size = get(4);
  if (size > response_end - reader) return false;
  response_end = reader + size;
  skip(4);  // correlation id
  return true;
}

static void close_response(Connection *connection) {
  connection->length -= response_end - connection->received;
  memmove(connection->received, response_end, connection->length);
}

// With nothing else in flight.
static void call(Connection *connection) {
  connection->length = 0;
  send_request(connection);
  while (!open_response(connection)) receive(connection);
  connection->length = 0;
}

// The set-up.

static void find_leaders(Connection *bootstrap) {
  begin_request(METADATA, 4);
  put_one_topic();
  put(0, 1);  // no auto-creation
  call(bootstrap);

  skip(4);  // throttle time
  broker_count = get(4);
  if (broker_count < 1 || broker_count > BROKERS_MAX) fail("unsupported number of brokers", broker_count);
  for (Broker *broker = brokers; broker < brokers + broker_count; broker++) {
    broker->id = get(4);
    int length = get(2);
    skip(length);
    snprintf(broker->host, sizeof broker->host, "%.*s", length, reader - length);
    broker->port = get(4);
    skip_string();  // rack
  }
  skip_string();  // cluster id
  skip(8);        // controller id, number of topics

  get_no_error("Metadata");
  skip_string();
  skip(1);  // is internal
  partition_count = get(4);
  fetch_offsets = allocate(partition_count, sizeof *fetch_offsets);
  acknowledged_ends = allocate(partition_count, sizeof *acknowledged_ends);
  for (Broker *broker = brokers; broker < brokers + broker_count; broker++) {
    broker->partitions = allocate(partition_count, sizeof(int));
    broker->moved = allocate(partition_count, sizeof(int));
  }

  for (int left = partition_count; left--;) {
    get_no_error("Metadata of a partition");
    int partition = get_partition(), leader = get(4);
    skip(4 * get(4));  // replicas
    skip(4 * get(4));  // ISR
    for (Broker *broker = brokers; broker < brokers + broker_count; broker++)
      if (broker->id == leader) broker->partitions[broker->partition_count++] = partition;
  }
}

// Returns the error code of a partition, such as one that its leader is still creating.
static int find_log_ends(Connection *consumer) {
  Broker *broker = consumer->broker;
  begin_request(LIST_OFFSETS, 1);
  put(-1, 4);  // replica id
  put_one_topic();
  put(broker->partition_count, 4);
  for (int i = 0; i < broker->partition_count; i++) {
    put(broker->partitions[i], 4);
    put(-1, 8);  // latest
  }
  call(consumer);

  skip(4);
  skip_string();
  for (int left = get(4); left--;) {
    int partition = get_partition(), error = get(2);
    if (error) return error;
    skip(8);  // timestamp
    fetch_offsets[partition] = get(8);
  }

  memcpy(broker->moved, broker->partitions, broker->partition_count * sizeof(int));
  broker->moved_count = broker->partition_count;
  return 0;
}

static Producer *new_producer(Connection *bootstrap) {
  for (int attempt = 1;; attempt++) {
    begin_request(INIT_PRODUCER_ID, 1);
    put(-1, 2);  // no transactional id
    put(60000, 4);
    call(bootstrap);

    skip(4);  // throttle time
    int error = get(2);
    if (!error) break;
    if (attempt == ATTEMPTS_MAX) fail("InitProducerId", error);
    usleep(100000);
  }

  Producer *producer = allocate(1, sizeof *producer);
  *producer = (Producer){.id = get(8), .sequences = allocate(partition_count, sizeof(int))};
  return producer;
}

// The load.

// The record's value ends with the time when it was due.
static void put_batch(Producer *producer, int partition, int64_t due) {
  int64_t timestamp = time(nullptr) * 1000LL;
  uint8_t *start = writer;
  put(0, 8);   // base offset
  put(0, 4);   // length
  put(-1, 4);  // leader epoch
  put(2, 1);   // magic
  put(0, 4);   // CRC

  uint8_t *checked = writer;
  put(0, 2);  // attributes
  put(0, 4);  // last offset delta
  put(timestamp, 8);
  put(timestamp, 8);
  put(producer->id, 8);
  put(0, 2);  // producer epoch
  put(producer->sequences[partition]++, 4);
  put(1, 4);  // records

  put_varint(5 + varint_bytes(value_bytes) + value_bytes);
  put(0, 3);       // attributes, timestamp delta, offset delta
  put_varint(-1);  // no key
  put_varint(value_bytes);
  writer = (uint8_t *)memset(writer, 'x', value_bytes) + value_bytes - 8;
  put(due, 8);
  put(0, 1);  // no headers

  patch(start + 8, writer - start - 12);
  patch(checked - 4, crc32c(checked, writer));
  measured.batch_bytes += is_measuring ? writer - start : 0;
}

static void produce(Connection *connection, int64_t due) {
  Broker *broker = connection->broker;
  begin_request(PRODUCE, 7);
  put(-1, 2);  // no transactional id
  put(-1, 2);  // acks
  put(30000, 4);
  put_one_topic();
  put(batches, 4);

  int first = random() % broker->partition_count;
  for (int i = 0; i < batches; i++) {
    int partition = broker->partitions[(first + i) % broker->partition_count];
    put(partition, 4);
    uint8_t *size = writer;
    put(0, 4);
    put_batch(connection->producer, partition, due);
    patch(size, writer - size - 4);
  }

  send_request(connection);
  connection->in_flight++;
  measured.requests += is_measuring;
}

static void on_produced(Connection *connection) {
  skip(4);
  skip_string();
  for (int left = get(4); left--;) {
    int partition = get_partition();
    get_no_error("Produce");
    int64_t end = get(8) + 1;
    if (end > acknowledged_ends[partition]) acknowledged_ends[partition] = end;
    skip(16);  // append time, log start offset
  }

  connection->in_flight--;
  if (rate == 0) produce(connection, now(CLOCK_MONOTONIC));
}

static void fetch(Connection *consumer) {
  Broker *broker = consumer->broker;
  begin_request(FETCH, 11);
  put(-1, 4);  // replica id
  put(500, 4);
  put(1, 4);
  put(50 << 20, 4);
  put(0, 1);  // read_uncommitted
  put(consumer->session_id, 4);
  put(consumer->session_epoch, 4);

  if (broker->moved_count) {
    put_one_topic();
    put(broker->moved_count, 4);
  } else {
    put(0, 4);
  }
  for (int i = 0; i < broker->moved_count; i++) {
    put(broker->moved[i], 4);
    put(-1, 4);  // leader epoch
    put(fetch_offsets[broker->moved[i]], 8);
    put(-1, 8);  // log start offset
    put(1 << 20, 4);
  }
  broker->moved_count = 0;

  put(0, 4);       // forgotten topics
  put_string("");  // rack
  send_request(consumer);
  measured.fetches += is_measuring;
}

// The last batch may be incomplete.
static void consume(int partition, int64_t size, int64_t arrived) {
  const uint8_t *start = reader;
  skip(size);
  const uint8_t *end = reader;

  for (reader = start; end - reader >= 12;) {
    int64_t offset = get(8), length = get(4);
    if (length > end - reader) break;
    if (offset != fetch_offsets[partition]++) fail("unexpected offset", offset);

    skip(length - 9);
    int64_t due = get(8);
    skip(1);
    if (is_measuring && measured.records == SAMPLES_MAX) fail("too many records: use fewer seconds", SAMPLES_MAX);
    if (is_measuring) latencies_us[measured.records++] = (arrived - due) / 1000;
  }
  reader = end;
}

static void on_fetched(Connection *consumer) {
  int64_t arrived = now(CLOCK_MONOTONIC);
  Broker *broker = consumer->broker;
  skip(4);  // throttle time
  get_no_error("Fetch");
  consumer->session_id = get(4);
  consumer->session_epoch++;
  if (!consumer->session_id) fail("no fetch session on broker", broker->id);

  for (int topics = get(4); topics--;) {
    skip_string();
    for (int left = get(4); left--;) {
      int partition = get_partition();
      get_no_error("Fetch of a partition");
      skip(24);  // high watermark, last stable offset, log start offset
      int aborted = get(4);
      skip(aborted > 0 ? 16LL * aborted : 0);
      skip(4);  // preferred read replica

      int64_t size = get(4), before = fetch_offsets[partition];
      consume(partition, size > 0 ? size : 0, arrived);
      if (fetch_offsets[partition] != before) broker->moved[broker->moved_count++] = partition;
    }
  }
  fetch(consumer);
}

// Sends what is due at a fixed rate. Returns the nanoseconds until more may be.
static int64_t produce_due(Connection *producing, int count, int64_t start) {
  static int64_t sent;
  for (int64_t at = now(CLOCK_MONOTONIC);; sent++) {
    int64_t due = start + sent * batches / rate * SECOND;
    Connection *next = producing + sent % count;
    if (due > at) return due - at;
    if (next->in_flight == IN_FLIGHT_MAX) return SECOND / 1000;
    produce(next, due);
  }
}

static void run_until(int64_t end, int poller, Connection *producing, int count, int64_t start) {
  while (now(CLOCK_MONOTONIC) < end) {
    int64_t wait = rate == 0 ? SECOND / 1000 : produce_due(producing, count, start);
    struct epoll_event events[64];
    int ready = epoll_pwait2(poller, events, 64, &(struct timespec){wait / SECOND, wait % SECOND}, nullptr);
    if (ready < 0 && errno != EINTR) fail("epoll_pwait2", errno);

    for (int i = 0; i < ready; i++) {
      Connection *connection = events[i].data.ptr;
      for (receive(connection); open_response(connection); close_response(connection))
        (connection->producer ? on_produced : on_fetched)(connection);
    }
  }
}

static void use_tls(const char *ca_file, const char *identity_file) {
  tls_context = SSL_CTX_new(TLS_client_method());
  SSL_CTX_set_verify(tls_context, SSL_VERIFY_PEER, nullptr);
  // Or a session ticket would block the thread until the next response.
  SSL_CTX_clear_mode(tls_context, SSL_MODE_AUTO_RETRY);

  if (SSL_CTX_load_verify_locations(tls_context, ca_file, nullptr) != 1 ||
      SSL_CTX_use_certificate_chain_file(tls_context, identity_file) != 1 ||
      SSL_CTX_use_PrivateKey_file(tls_context, identity_file, SSL_FILETYPE_PEM) != 1)
    fail("cannot load CA_FILE or IDENTITY_FILE", errno);
}

// The producers' connections, and then the consumer's.
static Connection *connect_all(Connection *bootstrap, int producers, int poller) {
  Connection *connections = allocate((producers + 1) * broker_count, sizeof *connections), *next = connections;
  for (int number = 0; number <= producers; number++) {
    Producer *producer = number < producers ? new_producer(bootstrap) : nullptr;
    for (Broker *broker = brokers; broker < brokers + broker_count; broker++, next++) {
      if (broker->partition_count < batches) fail("fewer leaders than BATCHES on broker", broker->id);
      *next = (Connection){.broker = broker, .producer = producer};
      open_connection(next, broker->host, broker->port);
      epoll_ctl(poller, EPOLL_CTL_ADD, next->socket, &(struct epoll_event){EPOLLIN, {.ptr = next}});

      for (int attempt = 1, error; !producer && (error = find_log_ends(next)); attempt++) {
        if (attempt == ATTEMPTS_MAX) fail("ListOffsets", error);
        sleep(1);
      }
    }
  }
  return connections;
}

static int ascending(const void *left, const void *right) {
  uint32_t a = *(const uint32_t *)left, b = *(const uint32_t *)right;
  return (a > b) - (a < b);
}

static double percentile_ms(int per_thousand) {
  return latencies_us[measured.records * per_thousand / 1000] / 1e3;
}

static void report(double seconds) {
  if (!measured.records || !measured.requests) fail("no record was consumed or produced; requests", measured.requests);
  qsort(latencies_us, measured.records, sizeof *latencies_us, ascending);

  printf("{\"rate\":%f,\"p50\":%f,\"p99\":%f,\"p999\":%f,", measured.records / seconds, percentile_ms(500),
         percentile_ms(990), percentile_ms(999));
  printf("\"requests\":%f,\"bytes\":%f,\"batch_bytes\":%f,\"fetches\":%f}\n", measured.requests / seconds,
         measured.batch_bytes / seconds, (double)measured.batch_bytes / measured.requests / batches,
         measured.fetches / seconds);
}

int main(int argc, char **argv) {
  if (argc != 10 && argc != 12) fail("see the head of fleet.c for the arguments; given", argc - 1);
  topic = argv[3];
  int producers = atoi(argv[4]);
  batches = atoi(argv[5]);
  value_bytes = atoi(argv[6]);
  rate = atof(argv[7]);
  double lead_seconds = atof(argv[8]), seconds = atof(argv[9]);
  if (producers < 1) fail("PRODUCERS must be at least 1", producers);
  if (value_bytes < 8 || value_bytes > 1000000) fail("VALUE_BYTES must be from 8 to 1000000", value_bytes);
  if (batches < 1 || batches * (value_bytes + 100LL) > REQUEST_BYTES_MAX / 2) fail("BATCHES must fit into 2 MiB", batches);

  signal(SIGPIPE, SIG_IGN);
  setlinebuf(stdout);
  if (argc == 12) use_tls(argv[10], argv[11]);
  Connection bootstrap = {};
  open_connection(&bootstrap, argv[1], atoi(argv[2]));
  find_leaders(&bootstrap);

  int poller = epoll_create1(0), producing = producers * broker_count;
  Connection *connections = connect_all(&bootstrap, producers, poller);
  int64_t start = now(CLOCK_MONOTONIC);
  for (int i = 0; i < broker_count; i++) fetch(connections + producing + i);
  for (int i = 0; i < producing && rate == 0; i++) produce(connections + i, start);

  run_until(start + lead_seconds * SECOND, poller, connections, producing, start);
  puts("begin");
  is_measuring = true;
  run_until(start + (lead_seconds + seconds) * SECOND, poller, connections, producing, start);
  puts("end");
  report(seconds);
}
