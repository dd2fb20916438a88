// A library for LD_PRELOAD. It counts the system calls on paths that match the pattern FAIL_PATHS,
// lets call number FAIL_AT fail with the error number FAIL_WITH, and reports that on stderr. For
// EMFILE it counts only opens. It uses seccomp, because a library cannot replace the calls
// that the C library makes for LevelDB.
#define _GNU_SOURCE
#include <errno.h>
#include <fnmatch.h>
#include <limits.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

// The position of the argument that names the file, and whether it is a path or a descriptor.
#define PATH(name, position) {SYS_##name, #name, position, 1}
#define FD(name, position) {SYS_##name, #name, position, 0}
static const struct call {
  int number;
  const char *name;
  int position, is_path;
} CALLS[] = {
    PATH(openat, 1), PATH(statx, 1), PATH(newfstatat, 1), PATH(statfs, 0), PATH(faccessat, 1),
    PATH(mkdirat, 1), PATH(renameat, 1), PATH(linkat, 1), PATH(unlinkat, 1),
#ifdef SYS_open
    PATH(open, 0), PATH(stat, 0), PATH(access, 0), PATH(mkdir, 0), PATH(rename, 0), PATH(link, 0),
    PATH(unlink, 0), PATH(rmdir, 0),
#endif
    FD(read, 0), FD(pread64, 0), FD(write, 0), FD(pwrite64, 0), FD(getdents64, 0), FD(fsync, 0),
    FD(fdatasync, 0),
};
enum { CALL_COUNT = sizeof CALLS / sizeof *CALLS };

static _Atomic int listener = -1;
static const char *pattern;
static int calls_left, error_number;

static int error_for(const struct seccomp_data *data) {
  const struct call *call = CALLS;
  while (call->number != data->nr) call++;
  if (error_number == EMFILE && fnmatch("open*", call->name, 0) != 0) return 0;
  char link[32], target[PATH_MAX] = "";
  const char *path = (const char *)data->args[call->position];
  if (!call->is_path) {
    snprintf(link, sizeof link, "/proc/self/fd/%d", (int)data->args[call->position]);
    path = readlink(link, target, sizeof target - 1) < 0 ? NULL : target;
  }
  if (path == NULL || fnmatch(pattern, path, 0) != 0 || --calls_left != 0) return 0;
  dprintf(STDERR_FILENO, "injected: %s %s\n", call->name, path);
  return error_number;
}

static void *supervise(void *unused) {
  sigset_t all;
  sigfillset(&all);
  pthread_sigmask(SIG_BLOCK, &all, NULL);
  while (listener < 0) usleep(100);
  for (;;) {
    struct seccomp_notif request = {0};
    if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &request) != 0) continue;
    struct seccomp_notif_resp response = {.id = request.id};
    // Child processes inherit the filter, but their paths are not in this address space.
    int is_own_thread = syscall(SYS_tgkill, getpid(), request.pid, 0) == 0;
    if (is_own_thread) response.error = -error_for(&request.data);
    if (response.error == 0) response.flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE;
    ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
  }
}

// If the parent is killed before its child calls exec, the child's copy of the listener would keep
// the child waiting for an answer forever.
static void close_listener(void) { close(listener); }

__attribute__((constructor)) static void install(void) {
  unsetenv("LD_PRELOAD");
  pattern = getenv("FAIL_PATHS");
  calls_left = atoi(getenv("FAIL_AT"));
  error_number = atoi(getenv("FAIL_WITH"));
  // This thread starts before the filter is installed, so the filter does not apply to it.
  pthread_t thread;
  pthread_create(&thread, NULL, supervise, NULL);
  pthread_atfork(NULL, NULL, close_listener);
  struct sock_filter filter[CALL_COUNT + 3] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 0),
      [CALL_COUNT + 1] = BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW),
      BPF_STMT(BPF_RET, SECCOMP_RET_USER_NOTIF),
  };
  for (int i = 0; i < CALL_COUNT; i++) {
    filter[i + 1] =
        (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ, CALLS[i].number, CALL_COUNT - i, 0);
  }
  struct sock_fprog program = {CALL_COUNT + 3, filter};
  prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
  listener =
      syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &program);
  if (listener >= 0) return;
  perror("seccomp is not available");
  _exit(1);
}
