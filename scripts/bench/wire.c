/* wire: what lies between two clusters, and the fastest way across it. All ports are on 127.0.0.1.
 *
 *   wire link FRONT BACK ONE_WAY_MS [BYTES_PER_SECOND]
 *       Passes each connection from port FRONT to port BACK. Every byte arrives ONE_WAY_MS later, in both directions.
 *       BYTES_PER_SECOND limits what BACK sends, for each connection. Prints a line when it listens.
 *   wire copy LISTEN CONNECT FOLDER FILE...
 *       The bare copy: sends the files from port LISTEN with sendfile, receives them from port CONNECT, and writes them
 *       to FOLDER without a sync. Prints JSON with the rate from the first byte at the receiver to the last.
 *       A FILE of the form BYTES:PATH begins after so many bytes.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum { MIB = 1 << 20, SECOND = 1000000000, MOST_CHUNKS = 1 << 16, MOST_PIPES = 256, MOST_BYTES = 128 * MIB };

static void die(const char *what) { perror(what); exit(1); }

static int64_t now_ns(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return (int64_t)time.tv_sec * SECOND + time.tv_nsec;
}

static struct sockaddr_in loopback(int port) {
  return (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
}

static int listen_on(int port) {
  struct sockaddr_in address = loopback(port);
  int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
  setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  if (bind(listener, (void *)&address, sizeof address) || listen(listener, 1024)) die("listen");
  return listener;
}

/* -1 if nobody listens. */
static int connect_to(int port) {
  struct sockaddr_in address = loopback(port);
  int connection = socket(AF_INET, SOCK_STREAM, 0);
  if (!connect(connection, (void *)&address, sizeof address)) return connection;
  close(connection);
  return -1;
}

static void start_thread(void *(*work)(void *), void *argument) {
  pthread_t thread;
  if ((errno = pthread_create(&thread, NULL, work, argument))) die("pthread_create");
  pthread_detach(thread);
}

/* The bytes on their way wait in pipes. splice() moves only references to their pages, so the link takes little of the
   cores that it shares with the measured programs. */
struct pipe { int ends[2]; size_t bytes; };
struct chunk { int64_t due; size_t bytes; struct pipe *pipe; };
struct direction {
  int from, to, is_at_limit;
  int64_t delay, bytes_per_second, busy_until;
  atomic_int *open_directions;
  size_t bytes, first, end, pipe_count;
  struct pipe *filling, pipes[MOST_PIPES];
  struct chunk chunks[MOST_CHUNKS];
};

/* NULL if all pipes are in use. */
static struct pipe *empty_pipe(struct direction *way) {
  for (size_t i = 0; i < way->pipe_count; i++)
    if (!way->pipes[i].bytes) return &way->pipes[i];
  if (way->pipe_count == MOST_PIPES || way->is_at_limit) return NULL;
  struct pipe *pipe = &way->pipes[way->pipe_count++];
  if (pipe2(pipe->ends, O_NONBLOCK)) die("pipe");
  if (way->pipe_count > 1 && fcntl(pipe->ends[1], F_SETPIPE_SZ, MIB) < 0) {
    fputs("wire: fs.pipe-user-pages-soft limits the bytes on the link. Raise it to 131072.\n", stderr);
    way->is_at_limit = 1;
  }
  return pipe;
}

/* Returns 0 at the end of the input. */
static int take(struct direction *way) {
  size_t most = way->bytes_per_second ? 64 << 10 : MIB;
  ssize_t bytes = splice(way->from, NULL, way->filling->ends[1], NULL, most, SPLICE_F_NONBLOCK);
  if (bytes < 0 && errno == EAGAIN) {
    way->filling = NULL; /* The socket is readable, so the pipe is full. */
    return 1;
  }
  if (bytes <= 0) return 0;
  int64_t due = now_ns() + way->delay;
  if (way->bytes_per_second) {
    due = (due > way->busy_until ? due : way->busy_until) + bytes * SECOND / way->bytes_per_second;
    way->busy_until = due;
  }
  way->chunks[way->end++ % MOST_CHUNKS] = (struct chunk){due, bytes, way->filling};
  way->filling->bytes += bytes;
  way->bytes += bytes;
  return 1;
}

/* Sends what is due, as far as the socket takes it. Returns 0 if the receiver is gone. */
static int deliver(struct direction *way) {
  while (way->first < way->end) {
    struct chunk *chunk = &way->chunks[way->first % MOST_CHUNKS];
    if (chunk->due > now_ns()) break;
    ssize_t bytes = splice(chunk->pipe->ends[0], NULL, way->to, NULL, chunk->bytes, SPLICE_F_NONBLOCK);
    if (bytes < 0) return errno == EAGAIN;
    chunk->pipe->bytes -= bytes;
    way->bytes -= bytes;
    if (!(chunk->bytes -= bytes)) way->first++;
  }
  return 1;
}

static void *carry(void *argument) {
  struct direction *way = argument;
  int is_open = 1, is_heard;
  while ((is_heard = deliver(way)) && (is_open || way->bytes)) {
    if (!way->filling) way->filling = empty_pipe(way);
    int has_room = way->filling && way->bytes < MOST_BYTES && way->end - way->first < MOST_CHUNKS;
    int64_t wait = way->bytes ? way->chunks[way->first % MOST_CHUNKS].due - now_ns() : SECOND;
    struct pollfd sockets[] = {{is_open && has_room ? way->from : -1, POLLIN, 0},
                               {wait > 0 ? -1 : way->to, POLLOUT, 0}};
    ppoll(sockets, 2, wait > 0 ? &(struct timespec){wait / SECOND, wait % SECOND} : NULL, NULL);
    if (sockets[0].revents) is_open = take(way);
  }
  shutdown(way->to, SHUT_WR);
  if (!is_heard) shutdown(way->from, SHUT_RDWR);
  for (size_t i = 0; i < way->pipe_count; i++) close(way->pipes[i].ends[0]), close(way->pipes[i].ends[1]);
  if (atomic_fetch_sub(way->open_directions, 1) == 1) close(way->from), close(way->to), free(way->open_directions);
  free(way);
  return NULL;
}

static void run_link(int front, int back, int64_t delay, int64_t bytes_per_second) {
  int listener = listen_on(front), on = 1;
  puts("listening");
  fflush(stdout);
  for (;;) {
    int sockets[2] = {accept(listener, NULL, NULL), -1};
    if (sockets[0] < 0) die("accept");
    if ((sockets[1] = connect_to(back)) < 0) { close(sockets[0]); continue; }
    atomic_int *open_directions = malloc(sizeof *open_directions);
    if (!open_directions) die("memory");
    atomic_init(open_directions, 2);
    for (int side = 0; side < 2; side++) {
      setsockopt(sockets[side], IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
      fcntl(sockets[side], F_SETFL, O_NONBLOCK);
    }
    for (int side = 0; side < 2; side++) {
      struct direction *way = calloc(1, sizeof *way);
      if (!way) die("memory");
      way->from = sockets[side], way->to = sockets[!side], way->open_directions = open_directions;
      way->delay = delay, way->bytes_per_second = side ? bytes_per_second : 0;
      start_thread(carry, way);
    }
  }
}

struct sender { int listener; char **paths; };

struct range { const char *path; off_t from, end; };

static struct range range_of(const char *word) {
  char *rest;
  off_t from = strtoll(word, &rest, 10);
  struct range range = *rest == ':' ? (struct range){rest + 1, from, 0} : (struct range){word, 0, 0};
  struct stat status;
  if (stat(range.path, &status)) die(range.path);
  range.end = status.st_size;
  return range;
}

static void *send_files(void *argument) {
  struct sender *sender = argument;
  int connection = accept(sender->listener, NULL, NULL);
  for (char **path = sender->paths; *path; path++) {
    struct range range = range_of(*path);
    int file = open(range.path, O_RDONLY);
    while (range.from < range.end)
      if (sendfile(connection, file, &range.from, range.end - range.from) <= 0) die("sendfile");
    close(file);
  }
  close(connection);
  return NULL;
}

static void run_copy(int listen_port, int connect_port, const char *folder, char **paths) {
  static char buffer[MIB];
  static struct sender sender;
  sender = (struct sender){listen_on(listen_port), paths};
  start_thread(send_files, &sender);
  int connection = connect_to(connect_port);
  if (connection < 0 || poll(&(struct pollfd){connection, POLLIN, 0}, 1, 60000) != 1) die("connect");
  int64_t began = now_ns(), total = 0;
  for (int number = 0; paths[number]; number++) {
    char path[4096];
    snprintf(path, sizeof path, "%s/%d", folder, number);
    int file = open(path, O_CREAT | O_EXCL | O_WRONLY, 0600);
    if (file < 0) die(path);
    struct range range = range_of(paths[number]);
    for (off_t left = range.end - range.from, bytes; left; left -= bytes, total += bytes) {
      if ((bytes = read(connection, buffer, left < MIB ? left : MIB)) <= 0) die("receive");
      if (write(file, buffer, bytes) != bytes) die(path);
    }
    close(file);
  }
  printf("{\"bytes\":%ld,\"MB_s\":%.2f}\n", (long)total, total * 1e3 / (now_ns() - began));
}

int main(int count, char **words) {
  signal(SIGPIPE, SIG_IGN);
  if ((count == 5 || count == 6) && !strcmp(words[1], "link")) {
    run_link(atoi(words[2]), atoi(words[3]), atof(words[4]) * 1e6, count == 6 ? atol(words[5]) : 0);
  } else if (count >= 6 && !strcmp(words[1], "copy")) {
    run_copy(atoi(words[2]), atoi(words[3]), words[4], words + 5);
  } else {
    fputs("usage: wire link FRONT BACK ONE_WAY_MS [BYTES_PER_SECOND] | copy LISTEN CONNECT FOLDER FILE...\n", stderr);
    return 2;
  }
}
