/* The parts of io_uring's interface that the headers of Linux 5.15 lack. A build with those headers is the same program as
 * any other: the probe in uring_create.c finds out what the running kernel offers. */
#ifndef CIO_RING_ABI_H
#define CIO_RING_ABI_H

#include <linux/io_uring.h>
#include <linux/time_types.h>
#include <stdint.h>

#ifndef IORING_SETUP_SUBMIT_ALL
#define IORING_SETUP_SUBMIT_ALL (1u << 7)
#endif
#ifndef IORING_SETUP_COOP_TASKRUN
#define IORING_SETUP_COOP_TASKRUN (1u << 8)
#endif
#ifndef IORING_SETUP_SINGLE_ISSUER
#define IORING_SETUP_SINGLE_ISSUER (1u << 12)
#endif
#ifndef IORING_SETUP_DEFER_TASKRUN
#define IORING_SETUP_DEFER_TASKRUN (1u << 13)
#endif
#ifndef IORING_ACCEPT_MULTISHOT
#define IORING_ACCEPT_MULTISHOT (1u << 0)
#endif
#ifndef IORING_RECVSEND_POLL_FIRST
#define IORING_RECVSEND_POLL_FIRST (1u << 0)
#endif
#ifndef IORING_RECV_MULTISHOT
#define IORING_RECV_MULTISHOT (1u << 1)
#endif
#ifndef IORING_ASYNC_CANCEL_ALL
#define IORING_ASYNC_CANCEL_ALL (1u << 0)
#endif
#ifndef IORING_ASYNC_CANCEL_ANY
#define IORING_ASYNC_CANCEL_ANY (1u << 2)
#endif

/* The preprocessor can't test for enumerators and structures, so these have their own names. */

#define RING_REGISTER_BUFFERS 22 /* IORING_REGISTER_PBUF_RING */

/* struct io_uring_buf */
struct ring_buffer_entry {
    uint64_t addr;
    uint32_t len;
    uint16_t bid, resv;
};

/* struct io_uring_buf_reg */
struct ring_buffer_registration {
    uint64_t ring_addr;
    uint32_t ring_entries;
    uint16_t bgid, flags;
    uint64_t resv[3];
};

#endif
