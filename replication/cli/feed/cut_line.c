/* See cut_line.h. */
#include "replication/cli/feed/cut_line.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* Returns the offset after the last newline, 0 if there is none, or -1 after a read error. */
static off_t find_last_line(int reader, off_t end) {
  char block[16384];
  while (end > 0) {
    size_t n = end < (off_t)sizeof block ? (size_t)end : sizeof block;
    end -= (off_t)n;
    if (pread(reader, block, n, end) != (ssize_t)n) return -1;
    for (; n; n--)
      if (block[n - 1] == '\n') return end + (off_t)n;
  }
  return 0;
}

/* After a power failure, the line may end in zeros at any point. */
static bool is_feed_line(int reader, off_t start) {
  static const char beginning[] = "{\"action\":\"";
  char text[sizeof beginning] = {0};
  return pread(reader, text, sizeof text - 1, start) > 0 && memcmp(text, beginning, strlen(text)) == 0;
}

int output_open_reader(int fd) {
  char path[32];
  snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
  return open(path, O_RDONLY | O_CLOEXEC);
}

bool cut_line_remove(int fd) {
  struct stat st;
  if (fstat(fd, &st) || !S_ISREG(st.st_mode) || !st.st_size) return true;
  if (!(fcntl(fd, F_GETFL) & O_APPEND) && lseek(fd, 0, SEEK_CUR) != st.st_size) return true;
  const int reader = output_open_reader(fd);
  if (reader < 0) return false;
  const off_t start = find_last_line(reader, st.st_size);
  const bool whole = start == st.st_size || (start >= 0 && is_feed_line(reader, start) && ftruncate(fd, start) == 0 &&
                                             lseek(fd, start, SEEK_SET) == start);
  close(reader);
  return whole;
}
