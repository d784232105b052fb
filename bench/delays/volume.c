// A preloaded library that makes the disk of a process as slow as a cloud volume. Writes and flushes still happen.
//
// The volume serves requests in order of arrival. A positioned write occupies it according to its size, and a flush for
// one operation. A flush, or a write to a file with O_DSYNC, returns VOLUME_FLUSH_MS after the volume has served it.
// Other writes do not wait. Reads, metadata and bursts are not modeled, and each process has a volume of its own.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

static double flush_seconds, seconds_per_byte, seconds_per_operation;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
// The time at which the volume will have served all requests so far.
static double idle_at;

static double setting(const char *name) {
  const char *text = getenv(name);
  if (text == NULL) abort();
  return atof(text);
}

__attribute__((constructor)) static void read_settings(void) {
  flush_seconds = setting("VOLUME_FLUSH_MS") / 1e3;
  seconds_per_byte = 1 / (setting("VOLUME_MEGABYTES") * 1e6);
  seconds_per_operation = 1 / setting("VOLUME_IOPS");
}

static double now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec + time.tv_nsec / 1e9;
}

// Returns the time at which a request that arrived at `begun` has been served.
static double occupy(double begun, double seconds) {
  pthread_mutex_lock(&lock);
  double served = idle_at = (idle_at > begun ? idle_at : begun) + seconds;
  pthread_mutex_unlock(&lock);
  return served;
}

static void await_flush(double begun, size_t bytes) {
  double transfer = bytes * seconds_per_byte;
  double done = occupy(begun, transfer > seconds_per_operation ? transfer : seconds_per_operation) + flush_seconds;
  struct timespec until = {.tv_sec = (time_t)done, .tv_nsec = (long)((done - (time_t)done) * 1e9)};
  while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &until, NULL) == EINTR) continue;
}

static void after_write(int fd, double begun, ssize_t bytes) {
  if (fcntl(fd, F_GETFL) & O_DSYNC) await_flush(begun, bytes);
  else occupy(begun, bytes * seconds_per_byte);
}

#define SLOW_WRITE(NAME, DATA, COUNT, OFFSET)                    \
  ssize_t NAME(int fd, DATA data, COUNT count, OFFSET offset) {  \
    static ssize_t (*_Atomic real)(int, DATA, COUNT, OFFSET);    \
    if (real == NULL) real = dlsym(RTLD_NEXT, #NAME);            \
    double begun = now();                                        \
    ssize_t bytes = real(fd, data, count, offset);               \
    if (bytes > 0) after_write(fd, begun, bytes);                \
    return bytes;                                                \
  }

#define SLOW_FLUSH(NAME)                                         \
  int NAME(int fd) {                                             \
    static int (*_Atomic real)(int);                             \
    if (real == NULL) real = dlsym(RTLD_NEXT, #NAME);            \
    double begun = now();                                        \
    int result = real(fd);                                       \
    if (result == 0) await_flush(begun, 0);                      \
    return result;                                               \
  }

SLOW_WRITE(pwrite, const void *, size_t, off_t)
SLOW_WRITE(pwrite64, const void *, size_t, off64_t)
SLOW_WRITE(pwritev, const struct iovec *, int, off_t)
SLOW_WRITE(pwritev64, const struct iovec *, int, off64_t)
SLOW_FLUSH(fsync)
SLOW_FLUSH(fdatasync)
