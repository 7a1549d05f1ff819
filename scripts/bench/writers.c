/* writers: producers that wait for a failover. Hundreds of real clients would take the cores from the brokers.
 *
 *   writers FIRST_PORT BROKERS reconnect|stay own|all BATCH_FILE TOPIC:PARTITION...
 *
 * Broker 1 listens on 127.0.0.1:FIRST_PORT, and the others follow. Each TOPIC:PARTITION gets one writer. It asks for the
 * metadata of its own topic or of all topics, and sends the batch to the leader with acks=all. After a failure it waits
 * 50 ms, and with "reconnect" it also closes its connection. Each connection begins with ApiVersions.
 *
 * Prints a line when each writer has tried once. At the end it prints when each succeeded, by CLOCK_MONOTONIC, as JSON.
 */
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { PRODUCE = 0, METADATA = 3, API_VERSIONS = 18, PAUSE_US = 50000, TIMEOUT_MS = 30000, NONE = -1 };

struct writer {
  pthread_t thread;
  char topic[250];
  int partition, broker, connection, first_pause_us;
  uint8_t request[2048], *answer;
  size_t request_size, answer_size, position;
  double succeeded;
};

static int first_port, brokers;
static bool reconnects, asks_for_all;
static uint8_t batch[1024];
static size_t batch_size;
static sem_t first_tries;

static void die(const char *why) { fprintf(stderr, "writers: %s\n", why); exit(1); }

static double now_s(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec + time.tv_nsec / 1e9;
}

static void put(struct writer *writer, int width, uint32_t number) {
  while (width--) writer->request[writer->request_size++] = number >> 8 * width;
}

static void put_sized(struct writer *writer, int width, const void *bytes, size_t size) {
  put(writer, width, size);
  memcpy(writer->request + writer->request_size, bytes, size);
  writer->request_size += size;
}

static const uint8_t *take(struct writer *writer, size_t size) {
  if (size > writer->answer_size - writer->position) die("an answer is too short");
  writer->position += size;
  return writer->answer + writer->position - size;
}

static int32_t take_number(struct writer *writer, int width) {
  const uint8_t *bytes = take(writer, width);
  int32_t number = (int8_t)bytes[0];
  for (int index = 1; index < width; index++) number = number * 256 + bytes[index];
  return number;
}

static void skip_string(struct writer *writer) {
  int size = take_number(writer, 2);
  if (size > 0) take(writer, size);
}

static void disconnect(struct writer *writer) {
  if (writer->connection != NONE) close(writer->connection);
  writer->connection = NONE;
}

static bool give_up_broker(struct writer *writer) {
  disconnect(writer);
  writer->broker = writer->broker % brokers + 1;
  return false;
}

static void begin_request(struct writer *writer, int key, int version) {
  writer->request_size = 4;
  put(writer, 2, key);
  put(writer, 2, version);
  put(writer, 4, 1); /* correlation id */
  put_sized(writer, 2, "writer", strlen("writer"));
}

static bool call(struct writer *writer) {
  uint32_t size = htonl(writer->request_size - 4);
  memcpy(writer->request, &size, 4);
  if (send(writer->connection, writer->request, writer->request_size, MSG_NOSIGNAL) != (ssize_t)writer->request_size ||
      recv(writer->connection, &size, 4, MSG_WAITALL) != 4)
    return give_up_broker(writer);
  writer->answer_size = size = ntohl(size);
  if (!(writer->answer = realloc(writer->answer, size))) die("there is no memory for an answer");
  if (recv(writer->connection, writer->answer, size, MSG_WAITALL) != size) return give_up_broker(writer);
  writer->position = 0;
  take(writer, 4); /* correlation id */
  return true;
}

static bool reach(struct writer *writer, int broker) {
  if (writer->connection != NONE && writer->broker == broker) return true;
  disconnect(writer);
  writer->broker = broker;
  if ((writer->connection = socket(AF_INET, SOCK_STREAM, 0)) == NONE) die("cannot open a socket");
  setsockopt(writer->connection, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
  /* All writers share one address, whose ports would run out if closed connections stayed in TIME_WAIT. */
  setsockopt(writer->connection, SOL_SOCKET, SO_LINGER, &(struct linger){.l_onoff = 1}, sizeof(struct linger));
  struct sockaddr_in address = {
      .sin_family = AF_INET, .sin_port = htons(first_port + broker - 1), .sin_addr = {htonl(INADDR_LOOPBACK)}};
  if (connect(writer->connection, (void *)&address, sizeof address)) return give_up_broker(writer);
  begin_request(writer, API_VERSIONS, 0);
  return call(writer);
}

static int find_leader(struct writer *writer) {
  if (!reach(writer, writer->broker)) return NONE;
  begin_request(writer, METADATA, 4);
  put(writer, 4, asks_for_all ? NONE : 1);
  if (!asks_for_all) put_sized(writer, 2, writer->topic, strlen(writer->topic));
  put(writer, 1, false); /* allow auto topic creation */
  if (!call(writer)) return NONE;
  take(writer, 4); /* throttle time */
  for (int listed = take_number(writer, 4); listed > 0; listed--) {
    take(writer, 4);     /* id */
    skip_string(writer); /* host */
    take(writer, 4);     /* port */
    skip_string(writer); /* rack */
  }
  skip_string(writer); /* cluster id */
  take(writer, 4);     /* controller id */
  for (int topics = take_number(writer, 4); topics > 0; topics--) {
    take(writer, 2); /* error */
    size_t size = take_number(writer, 2);
    const uint8_t *name = take(writer, size);
    bool is_own = size == strlen(writer->topic) && !memcmp(name, writer->topic, size);
    take(writer, 1); /* is internal */
    for (int partitions = take_number(writer, 4); partitions > 0; partitions--) {
      take(writer, 2); /* error */
      int partition = take_number(writer, 4), leader = take_number(writer, 4);
      if (is_own && partition == writer->partition) return leader;
      take(writer, 4 * (size_t)take_number(writer, 4)); /* replicas */
      take(writer, 4 * (size_t)take_number(writer, 4)); /* in-sync replicas */
    }
  }
  return NONE;
}

static bool try_write(struct writer *writer) {
  int leader = find_leader(writer);
  if (leader < 1 || leader > brokers || !reach(writer, leader)) return false;
  begin_request(writer, PRODUCE, 7);
  put(writer, 2, NONE); /* transactional id */
  put(writer, 2, -1);   /* acks=all */
  put(writer, 4, TIMEOUT_MS);
  put(writer, 4, 1); /* topics */
  put_sized(writer, 2, writer->topic, strlen(writer->topic));
  put(writer, 4, 1); /* partitions */
  put(writer, 4, writer->partition);
  put_sized(writer, 4, batch, batch_size);
  if (!call(writer)) return false;
  take(writer, 4);     /* topics */
  skip_string(writer); /* name */
  take(writer, 8);     /* partitions, index */
  return take_number(writer, 2) == 0;
}

static void *write_until_accepted(void *argument) {
  struct writer *writer = argument;
  usleep(writer->first_pause_us);
  bool is_accepted = try_write(writer);
  sem_post(&first_tries);
  while (!is_accepted) {
    if (reconnects) disconnect(writer);
    usleep(PAUSE_US);
    is_accepted = try_write(writer);
  }
  writer->succeeded = now_s();
  return NULL;
}

int main(int count, char **words) {
  if (count < 7 || (first_port = atoi(words[1])) < 1 || (brokers = atoi(words[2])) < 1)
    die("usage: writers FIRST_PORT BROKERS reconnect|stay own|all BATCH_FILE TOPIC:PARTITION...");
  reconnects = !strcmp(words[3], "reconnect");
  asks_for_all = !strcmp(words[4], "all");
  FILE *file = fopen(words[5], "rb");
  if (!file || !(batch_size = fread(batch, 1, sizeof batch, file)) || !feof(file))
    die("BATCH_FILE must be a file of 1 to 1,023 bytes");
  words += 6;
  count -= 6;
  struct writer *writers = calloc(count, sizeof *writers);
  if (!writers) die("there is no memory for the writers");
  sem_init(&first_tries, 0, 0);
  for (int index = 0; index < count; index++) {
    struct writer *writer = &writers[index];
    if (sscanf(words[index], "%249[^:]:%d", writer->topic, &writer->partition) != 2) die("expected TOPIC:PARTITION");
    writer->broker = index % brokers + 1;
    writer->connection = NONE;
    writer->first_pause_us = PAUSE_US / count * index;
    if (pthread_create(&writer->thread, NULL, write_until_accepted, writer)) die("cannot start a thread");
  }
  for (int index = 0; index < count; index++) sem_wait(&first_tries);
  puts("trying");
  fflush(stdout);
  for (int index = 0; index < count; index++) pthread_join(writers[index].thread, NULL);
  for (int index = 0; index < count; index++) printf("%s%f", index ? ", " : "[", writers[index].succeeded);
  puts("]");
}
