// A library for LD_PRELOAD. Each sync lasts as many milliseconds as the file SLOW_DISK says.
// With a negative number it fails.
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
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
  struct stat status;
  int is_on_disk = fstat(fd, &status) == 0 && (S_ISREG(status.st_mode) || S_ISDIR(status.st_mode));
  if (!is_on_disk) return syscall(call, fd);
  for (long ms = 0; ms < delay_ms(); ms += POLL_MS) usleep(POLL_MS * 1000);
  if (delay_ms() >= 0) return syscall(call, fd);
  errno = EIO;
  return -1;
}

int fsync(int fd) { return slowly(SYS_fsync, fd); }
int fdatasync(int fd) { return slowly(SYS_fdatasync, fd); }
