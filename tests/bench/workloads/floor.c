// The least that a workload can cost: its sockets, checksums and writes, in one thread per node, without a protocol.
//
//   floor DIR NODES PARTITIONS REQUESTS/S FETCHES/S BATCHES/S BATCH_BYTES SYNCED SECONDS
//
// Prints the CPU of all nodes in percent of a core. A node appends each batch to its partition's file. If SYNCED, it
// also writes each request to a journal, and syncs that. Each fetch round sends what has gathered to every other node,
// which appends it, and to the consumer; all of them respond.
#define _GNU_SOURCE
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/sendfile.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { NODES_MAX = 3, PAGE = 4096, BUFFER = 8 << 20, JOURNAL = 32 << 20, COPIED_MAX = 32 << 10, SMALL = 256 };
static int nodes, partitions, batch_bytes, synced;
static double requests, fetches;
static alignas(PAGE) char buffer[BUFFER];
// Index 0 is the end at the node that leads.
static int producer[NODES_MAX][2], consumer[NODES_MAX][2], follower[NODES_MAX][NODES_MAX][2];

static long must(long result, const char *what) {
  if (result < 0) {
    perror(what);
    exit(1);
  }
  return result;
}

static double seconds(clockid_t clock) {
  struct timespec now;
  must(clock_gettime(clock, &now), "clock_gettime");
  return now.tv_sec + now.tv_nsec / 1e9;
}

static void connect_pair(int ends[2]) {
  struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
  socklen_t length = sizeof address;
  int listener = must(socket(AF_INET, SOCK_STREAM, 0), "socket"), on = 1;
  must(bind(listener, &address, length), "bind");
  must(listen(listener, 1), "listen");
  must(getsockname(listener, &address, &length), "getsockname");
  must(connect(ends[1] = socket(AF_INET, SOCK_STREAM, 0), &address, length), "connect");
  ends[0] = must(accept(listener, nullptr, nullptr), "accept");
  for (int end = 0; end < 2; end++) setsockopt(ends[end], IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  close(listener);
}

static void send_bytes(int to, long bytes) { must(write(to, buffer, bytes < BUFFER ? bytes : BUFFER), "write"); }

// Returns the number of whole batches that it has read.
static int receive_batches(int from) {
  long got = must(read(from, buffer, BUFFER / 2), "read");
  if (got % batch_bytes) got += must(recv(from, buffer + got, batch_bytes - got % batch_bytes, MSG_WAITALL), "recv");
  return got / batch_bytes;
}

// Reads every byte once, which is all that a CRC in hardware costs.
static void checksum(char *batch) {
  uint64_t sum = 0, word;
  for (int at = 0; at + 8 <= batch_bytes; at += 8) sum += *(uint64_t *)memcpy(&word, batch + at, 8);
  memcpy(batch, &sum, 8);
}

static int create(const char *dir, int flags) { return must(open(dir, O_TMPFILE | O_RDWR | flags, 0600), dir); }

static void run_node(const char *dir, int own) {
  int *files = calloc(partitions, sizeof *files), journal = synced ? create(dir, O_DIRECT) : -1, count = 0;
  off_t *ends = calloc(partitions, sizeof *ends), head = 0;
  for (int p = 0; p < partitions; p++) fallocate(files[p] = create(dir, 0), FALLOC_FL_KEEP_SIZE, 0, (1 << 29) / partitions);
  for (off_t at = 0; synced && at < JOURNAL; at += BUFFER) must(pwrite(journal, buffer, BUFFER, at), "pwrite");
  // Records arrive at even indexes, fetch requests at odd ones.
  struct pollfd sockets[2 * NODES_MAX];
  sockets[count++] = (struct pollfd){producer[own][0], POLLIN, 0};
  sockets[count++] = (struct pollfd){consumer[own][0], POLLIN, 0};
  for (int other = 0; other < nodes; other++) {
    if (other == own) continue;
    sockets[count++] = (struct pollfd){follower[other][own][1], POLLIN, 0};
    sockets[count++] = (struct pollfd){follower[own][other][0], POLLIN, 0};
  }
  double rounds = 0;
  for (long gathered = 0; must(poll(sockets, count, -1), "poll");) {
    for (int n = 0; n < count; n++) {
      if (!sockets[n].revents) continue;
      if (n % 2) {
        must(read(sockets[n].fd, buffer, PAGE), "read");
        continue;
      }
      int batches = receive_batches(sockets[n].fd);
      for (char *batch = buffer; batch < buffer + batches * batch_bytes; batch += batch_bytes) {
        int p = rand() % partitions;
        off_t at = ends[p];
        checksum(batch);
        ends[p] += must(pwrite(files[p], batch, batch_bytes, at), "pwrite");
        if (batch_bytes > COPIED_MAX) must(sendfile(consumer[own][0], files[p], &at, batch_bytes), "sendfile");
        else if (n == 0) gathered += batch_bytes;
      }
      if (synced) {
        long bytes = (batches * batch_bytes / PAGE + 1) * PAGE;
        if (head + bytes > JOURNAL) head = 0;
        head += must(pwrite(journal, buffer, bytes, head), "pwrite");
        must(fdatasync(journal), "fdatasync");
      }
      send_bytes(sockets[n].fd, SMALL);
      if (n > 0 || (rounds += fetches / requests) < 1 || !gathered) continue;
      for (int reader = 1; reader < count; reader += 2) send_bytes(sockets[reader].fd, gathered);
      rounds--;
      gathered = 0;
    }
  }
}

static pid_t start() {
  pid_t child = must(fork(), "fork");
  if (!child) prctl(PR_SET_PDEATHSIG, SIGKILL);
  return child;
}

static double cpu(const pid_t *pids) {
  double sum = 0;
  for (int n = 0; n < nodes; n++) {
    clockid_t clock;
    must(waitpid(pids[n], nullptr, WNOHANG) || clock_getcpuclockid(pids[n], &clock) ? -1 : 0, "a node has ended");
    sum += seconds(clock);
  }
  return sum;
}

int main(int argc, char **argv) {
  if (argc != 10) return 2;
  nodes = atoi(argv[2]), partitions = atoi(argv[3]), requests = atof(argv[4]), fetches = atof(argv[5]);
  batch_bytes = atoi(argv[7]), synced = atoi(argv[8]);
  double per_request = atof(argv[6]) / requests, length = atof(argv[9]);
  if (nodes > NODES_MAX || batch_bytes < 8 || batch_bytes > (nodes > 1 ? COPIED_MAX : BUFFER / 4)) return 2;
  alarm(length + 60);
  for (int n = 0; n < nodes; n++) {
    connect_pair(producer[n]);
    connect_pair(consumer[n]);
    for (int other = 0; other < nodes; other++) connect_pair(follower[n][other]);
  }
  pid_t pids[NODES_MAX];
  for (int n = 0; n < nodes; n++) {
    if (!(pids[n] = start())) run_node(argv[1], n);
    if (!start()) for (;;) if (receive_batches(consumer[n][1])) send_bytes(consumer[n][1], SMALL);
  }
  // The nodes create their files meanwhile.
  sleep(1);
  double began = seconds(CLOCK_MONOTONIC), used = cpu(pids);
  for (long sent = 0; sent < requests * length; sent++) {
    double early = began + sent / requests - seconds(CLOCK_MONOTONIC);
    if (early > 0) usleep(early * 1e6);
    int to = producer[sent % nodes][1];
    recv(to, buffer, BUFFER, MSG_DONTWAIT);
    send_bytes(to, ((long)((sent + 1) * per_request) - (long)(sent * per_request)) * batch_bytes);
  }
  printf("%.2f\n", 100 * (cpu(pids) - used) / length);
}
