// A library for LD_PRELOAD. Each sync lasts as many milliseconds as the file SLOW_DISK says.
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { POLL_MS = 10 };

static long delay_ms(void) {
  long ms = 0;
  FILE *file = fopen(getenv("SLOW_DISK"), "re");
  if (file == NULL) return 0;
  if (fscanf(file, "%ld", &ms) != 1) ms = 0;
  fclose(file);
  return ms;
}

static int slowly(long call, int fd) {
  for (long ms = 0; ms < delay_ms(); ms += POLL_MS) usleep(POLL_MS * 1000);
  return syscall(call, fd);
}

int fsync(int fd) { return slowly(SYS_fsync, fd); }
int fdatasync(int fd) { return slowly(SYS_fdatasync, fd); }
