// An LD_PRELOAD library that makes one read fail with EIO. It affects only paths that contain "/faulty-store/".
// access("fail-read:N") makes the Nth read from now fail, or none if N is 0. It succeeds if no earlier failure was still pending.

#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

static atomic_int countdown;

static int fails(const char *path) {
  if (countdown <= 0 || !strstr(path, "/faulty-store/") || --countdown != 0) return 0;
  errno = EIO;
  return 1;
}

static int descriptor_fails(int descriptor) {
  if (countdown <= 0) return 0;
  char link[32], path[1024] = "";
  snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
  return readlink(link, path, sizeof path - 1) > 0 && fails(path);
}

int access(const char *path, int mode) {
  int count;
  if (sscanf(path, "fail-read:%d", &count) != 1) return fails(path) ? -1 : REAL(access)(path, mode);
  errno = ENOENT;
  return atomic_exchange(&countdown, count) > 0 ? -1 : 0;
}

int open64(const char *path, int flags, ...) {
  va_list rest;
  va_start(rest, flags);
  int mode = flags & O_CREAT ? va_arg(rest, int) : 0;
  va_end(rest);
  return (flags & O_ACCMODE) == O_RDONLY && fails(path) ? -1 : REAL(open64)(path, flags, mode);
}

int open(const char *path, int flags, ...) __attribute__((alias("open64")));

FILE *fopen64(const char *path, const char *mode) {
  return mode[0] == 'r' && fails(path) ? NULL : REAL(fopen64)(path, mode);
}

DIR *opendir(const char *path) {
  return fails(path) ? NULL : REAL(opendir)(path);
}

ssize_t read(int descriptor, void *into, size_t length) {
  return descriptor_fails(descriptor) ? -1 : REAL(read)(descriptor, into, length);
}

ssize_t pread64(int descriptor, void *into, size_t length, off64_t offset) {
  return descriptor_fails(descriptor) ? -1 : REAL(pread64)(descriptor, into, length, offset);
}

ssize_t pread(int descriptor, void *into, size_t length, off_t offset) {
  return pread64(descriptor, into, length, offset);
}

size_t fread_unlocked(void *into, size_t size, size_t count, FILE *file) {
  return descriptor_fails(fileno(file)) ? 0 : REAL(fread_unlocked)(into, size, count, file);
}
