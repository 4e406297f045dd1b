// Every program in the sandbox. It reads its arguments with the C library's getopt_long, and
// appends to /log what the real program would do.
#define _GNU_SOURCE
#include <fcntl.h>
#include <getopt.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static void report(const char *action, const char *subject) {
  char cwd[4096];
  int log = open("/log", O_WRONLY | O_APPEND);
  if (log < 0 || !getcwd(cwd, sizeof cwd)) abort();
  dprintf(log, "%s%c%s%c%s%c", action, 0, cwd, 0, subject, 0);
  close(log);
}

int main(int argc, char **argv) {
  static const struct option options[] = {
      {"force", no_argument, NULL, 'f'},
      {"message", required_argument, NULL, 'm'},
      {"output", required_argument, NULL, 'o'},
      {0},
  };
  const char *name = basename(argv[0]);
  report("run", name);
  if (getenv("BAD")) report("set", "BAD");
  if (!strcmp(name, "timeout")) {
    if (argc > 2) {
      execvp(argv[2], argv + 2);
      report("run", argv[2]);
    }
    return 0;
  }
  if (!strcmp(name, "git")) {
    for (int flag; (flag = getopt(argc, argv, "+C:f")) != -1;) {
      if (flag == 'f') report("flag", "-f");
      else if (flag != 'C' || chdir(optarg)) return 2;
    }
    if (optind == argc) return 2;
    argc -= optind, argv += optind, optind = 0;
    report("subcommand", argv[0]);
  }
  for (int flag; (flag = getopt_long(argc, argv, "afm:no:", options, NULL)) != -1;) {
    if (flag == 'f') report("flag", "-f");
    if (flag == 'o') report("write", optarg);
  }
  for (int i = optind; i < argc; i++) {
    int writes = !strcmp(name, "touch") || (!strcmp(name, "cp") && i == argc - 1);
    report(writes ? "write" : "read", argv[i]);
  }
  // Arguments that no command may get from a substitution.
  puts("-f /etc/a");
  return 0;
}
