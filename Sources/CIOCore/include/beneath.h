/* Opening files without leaving a folder. */
#ifndef CIO_BENEATH_H
#define CIO_BENEATH_H

/* Opens a path for reading, without waiting. The kernel refuses every step that leaves the folder, by ".." or by a symbolic link.
 * Returns a descriptor or -errno; -ENOSYS before Linux 5.6. */
int cio_open_beneath(int folder, const char *path);

/* Opens a name in the file system, such as a socket's, without opening what it stands for. Returns a descriptor or -errno. */
int cio_open_name(const char *path);

#endif
