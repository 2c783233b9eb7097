// An LD_PRELOAD library for stuck-disk.test.ts. The folder in STUCK_DISK controls the writes of RocksDB's tables: they hang while it
// has a file named "hang", and then fail with ENOSPC if it has a file named "full". Every file system also reports a preferred I/O
// size of 256 blocks, as virtiofs does.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/vfs.h>
#include <unistd.h>

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

static int is_set(const char *name) {
  char path[1024];
  snprintf(path, sizeof path, "%s/%s", getenv("STUCK_DISK"), name);
  return access(path, F_OK) == 0;
}

ssize_t write(int descriptor, const void *bytes, size_t length) {
  char link[32], path[1024] = "";
  snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
  if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, ".sst")) {
    while (is_set("hang")) usleep(10000);
    if (is_set("full")) {
      errno = ENOSPC;
      return -1;
    }
  }
  return REAL(write)(descriptor, bytes, length);
}

int statfs64(const char *path, struct statfs64 *result) {
  int status = REAL(statfs64)(path, result);
  if (status == 0) result->f_bsize = 256 * result->f_frsize;
  return status;
}
