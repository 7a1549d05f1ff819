// Preloaded into a daemon. Notes in $KAGAMI_SYNCS what each sync has made durable: "INODE BYTES" for a file, and
// "INODE NAME" for each name in a directory.
#define _GNU_SOURCE
#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

int fsync(int file) {
    struct stat facts;
    if (fstat(file, &facts) != 0) return -1;
    unsigned long long inode = facts.st_ino;
    int notes = open(getenv("KAGAMI_SYNCS"), O_WRONLY | O_APPEND | O_CREAT, 0600);
    if (S_ISDIR(facts.st_mode)) {
        DIR *folder = fdopendir(openat(file, ".", O_RDONLY));
        for (struct dirent *entry; (entry = readdir(folder));) dprintf(notes, "%llu %s\n", inode, entry->d_name);
        closedir(folder);
    } else {
        dprintf(notes, "%llu %lld\n", inode, (long long)facts.st_size);
    }
    close(notes);
    return syscall(SYS_fsync, file);
}

int fdatasync(int file) { return fsync(file); }
