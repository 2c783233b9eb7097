// Runs a server with a disk that can be slowed down and a network that can drop packets:
//
//   injector CONTROL_FILE fsync|dsync|read PROGRAM ARGUMENT...
//
// `dsync` delays fsync calls and also every pwrite to a file with O_DSYNC.
//
// The server keeps this process ID, and a child process injects the faults. A seccomp filter hands
// only the chosen system calls to that child. Unlike LD_PRELOAD, this also works for Go programs,
// and unlike an attached strace, it doesn't slow down the other system calls.
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <netinet/in.h>
#include <poll.h>
#include <signal.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// The contents of the control file, which injector.ts overwrites in place.
struct control {
  unsigned delay_ms, loss_percent;
};

enum { descriptors_max = 1024, waiting_max = 1024, tick_nanos = 20000000 };

#define PROGRAM(code) (&(struct sock_fprog){sizeof code / sizeof *code, code})

static long now_nanos(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000000000 + now.tv_nsec;
}

// Makes each of the server's TCP sockets drop a share of the packets that it receives.
static void set_loss(int server, unsigned percent) {
  struct sock_filter code[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, SKF_AD_OFF + SKF_AD_RANDOM),
      BPF_STMT(BPF_ALU | BPF_MOD | BPF_K, 100),
      BPF_JUMP(BPF_JMP | BPF_JGE | BPF_K, percent, 1, 0),
      BPF_STMT(BPF_RET | BPF_K, 0),
      BPF_STMT(BPF_RET | BPF_K, -1),
  };
  for (int number = 0; number < descriptors_max; number++) {
    int protocol, copy = syscall(SYS_pidfd_getfd, server, number, 0);
    if (copy < 0 && errno == EBADF) continue;
    if (copy < 0) err(1, "could not access the server's sockets");
    socklen_t size = sizeof protocol;
    if (!getsockopt(copy, SOL_SOCKET, SO_PROTOCOL, &protocol, &size) && protocol == IPPROTO_TCP &&
        setsockopt(copy, SOL_SOCKET, SO_ATTACH_FILTER, PROGRAM(code), sizeof(struct sock_fprog)))
      err(1, "could not attach a socket filter");
    close(copy);
  }
}

static int has_dsync(int server, int number) {
  int copy = syscall(SYS_pidfd_getfd, server, number, 0);
  // The server has closed the file, or has been killed.
  if (copy < 0 && (errno == EBADF || errno == ESRCH)) return 0;
  if (copy < 0) err(1, "could not access the server's files");
  int flags = fcntl(copy, F_GETFL);
  close(copy);
  return flags & O_DSYNC;
}

static void resume(int listener, __u64 id) {
  struct seccomp_notif_resp response = {.id = id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
  // ENOENT means that the caller has been killed.
  if (ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response) && errno != ENOENT)
    err(1, "could not resume a system call");
}

static void inject(int server, int listener, volatile struct control *control) {
  struct {
    __u64 id;
    long since_nanos;
  } waiting[waiting_max];
  for (unsigned first = 0, next = 0, loss = 0;;) {
    if (loss != control->loss_percent) set_loss(server, loss = control->loss_percent);
    struct timespec timeout = {0, tick_nanos};
    for (; first != next; first++) {
      long left = waiting[first % waiting_max].since_nanos + control->delay_ms * 1000000L - now_nanos();
      if (left > 0 && left < tick_nanos) timeout.tv_nsec = left;
      if (left > 0) break;
      resume(listener, waiting[first % waiting_max].id);
    }
    struct pollfd events[] = {{listener, next - first < waiting_max ? POLLIN : 0}, {server, POLLIN}};
    ppoll(events, 2, &timeout, NULL);
    if (events[1].revents) return;
    struct seccomp_notif call = {0};
    if (!events[0].revents || ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call)) continue;
    if (call.data.nr == SYS_connect) {
      // An accepted socket inherits its listener's filter, but an outgoing one needs its own.
      if (loss > 0) set_loss(server, loss);
      resume(listener, call.id);
    } else if (call.data.nr == SYS_pwrite64 && !has_dsync(server, call.data.args[0])) {
      resume(listener, call.id);
    } else {
      waiting[next % waiting_max].id = call.id;
      waiting[next++ % waiting_max].since_nanos = now_nanos();
    }
  }
}

int main(int count, char **arguments) {
  if (count < 4) errx(2, "usage: injector CONTROL_FILE fsync|dsync|read PROGRAM ARGUMENT...");
  int file = open(arguments[1], O_RDONLY | O_CLOEXEC);
  struct control *control = mmap(NULL, sizeof *control, PROT_READ, MAP_SHARED, file, 0);
  if (control == MAP_FAILED) err(1, "could not map %s", arguments[1]);
  int reads = strcmp(arguments[2], "read") == 0, writes = strcmp(arguments[2], "dsync") == 0;
  struct sock_filter code[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, writes ? SYS_pwrite64 : SYS_connect, 4, 0),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, reads ? SYS_pread64 : SYS_fsync, 3, 0),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, reads ? SYS_preadv : SYS_fdatasync, 2, 0),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_connect, 1, 0),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
  };
  prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
  int flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
  int listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, PROGRAM(code));
  if (listener < 0) err(1, "could not install a seccomp filter, which needs Linux 5.19 or later");
  int server = syscall(SYS_pidfd_open, getpid(), 0);
  pid_t child = fork();
  if (server < 0 || child < 0) err(1, "could not start the injector");
  if (child == 0) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    inject(server, listener, control);
    return 0;
  }
  // With Yama, a child needs its parent's permission to access the parent's sockets.
  prctl(PR_SET_PTRACER, child);
  // By default, Go listens with Multipath TCP, whose sockets don't support filters.
  setenv("GODEBUG", "multipathtcp=0", 1);
  execvp(arguments[3], arguments + 3);
  err(1, "could not run %s", arguments[3]);
}
