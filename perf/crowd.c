// The visitors of `perf/overload`. Requests for 4 KiB begin on schedule, however many still wait, and give up after 5 seconds.
//
//     crowd KIND CONNECTIONS RATE SCHEME ADDRESS PORT HOST FIRST
//
// KIND is one of these:
//   pool      HTTP/1.1. A request takes an idle connection, or opens one.
//   connect   HTTP/1.1, with a new connection and a full handshake for each request
//   retry     HTTP/2. The connections take turns. Each second, an unanswered request is cancelled and sent again.
// With RATE 0, CONNECTIONS requests are always under way. SCHEME is https or http.
// The FIRST requests begin together, which opens a pool of that size.
// Connections come from 10.0.0.192/28. It prints its running totals as JSON four times a second, until it is killed.
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/param.h>
#include <time.h>
#include <unistd.h>

#define PATH "/bytes/4096"
enum { BODY_BYTES = 4096, HTTP2_STREAMS = 100, OUTPUT_BYTES_PER_STREAM = 256, BATCH = 128 };
enum { FIRST_SOURCE = 0x0a0000c0, SOURCES = 16 };
enum { DATA = 0, HEADERS = 1, RESET = 3, SETTINGS = 4, PING = 6, GOAWAY = 7, WINDOW_UPDATE = 8 };
enum { END_STREAM = 1, ACK = 1, END_HEADERS = 4, CANCEL = 8, FRAME_HEAD = 9, PING_BYTES = 8 };
static const double PATIENCE_SECONDS = 5, RETRY_SECONDS = 1, REPORT_SECONDS = 0.25;

enum kind { POOL, CONNECT, RETRY };
// UNSENT: every connection or stream was taken.
enum outcome { ANSWERED, REFUSED, BROKEN, LATE, UNSENT, OUTCOME_COUNT };

struct request {
    bool is_waiting, has_head, is_ok, closes;
    double began_at, sent_at;
    uint32_t stream;
    size_t body, wanted;
};

struct connection {
    bool is_open, is_connected;
    int descriptor;
    SSL *tls;
    uint32_t next_stream;
    // The start of the HTTP/2 frame that is arriving, and how much of the whole frame has come.
    uint8_t frame[FRAME_HEAD + PING_BYTES];
    size_t frame_received;
    size_t queued;
    uint8_t *output;
    struct request *requests;
    struct connection *next;
};

static enum kind kind;
static SSL_CTX *context;
static struct sockaddr_in server;
static const char *host;
static int poller, connection_count, streams, waiting;
// HTTP/1.1 connections without a request are on one of these two stacks.
static struct connection *connections, *idle, *closed;
static long outcomes[OUTCOME_COUNT], begun, dials;
static double answer_seconds;

static void require(bool holds, const char *problem) {
    if (holds) return;
    fprintf(stderr, "crowd: %s\n", problem);
    exit(1);
}

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (double)time.tv_sec + (double)time.tv_nsec / 1e9;
}

static void push(struct connection **stack, struct connection *connection) {
    connection->next = *stack;
    *stack = connection;
}

static struct connection *pop(struct connection **stack) {
    struct connection *connection = *stack;
    if (connection != NULL) *stack = connection->next;
    return connection;
}

static void hang_up(struct connection *connection) {
    if (!connection->is_open) return;
    SSL_free(connection->tls);
    ERR_clear_error();
    close(connection->descriptor);
    connection->is_open = false;
    connection->is_connected = false;
}

static void finish(struct connection *connection, struct request *request, enum outcome outcome) {
    double seconds = now() - request->began_at;
    if (seconds > PATIENCE_SECONDS) outcome = LATE;
    if (outcome == ANSWERED) answer_seconds += seconds;
    outcomes[outcome] += 1;
    waiting -= 1;
    request->is_waiting = false;
    if (kind == RETRY) return;
    if (kind == CONNECT || request->closes || outcome == LATE) hang_up(connection);
    push(connection->is_open ? &idle : &closed, connection);
}

static void fail(struct connection *connection) {
    hang_up(connection);
    for (int index = 0; index < streams; index += 1) {
        if (connection->requests[index].is_waiting) finish(connection, &connection->requests[index], BROKEN);
    }
}

// Whether a read or write that moved nothing can be tried again.
static bool would_block(struct connection *connection, int result) {
    if (context == NULL) return result < 0 && errno == EAGAIN;
    int error = SSL_get_error(connection->tls, result);
    return error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE;
}

static void flush(struct connection *connection) {
    if (!connection->is_connected || connection->queued == 0) return;
    int sent = context ? SSL_write(connection->tls, connection->output, (int)connection->queued)
                       : (int)write(connection->descriptor, connection->output, connection->queued);
    if (sent > 0) {
        connection->queued -= (size_t)sent;
        memmove(connection->output, connection->output + sent, connection->queued);
    } else if (!would_block(connection, sent)) {
        fail(connection);
    }
}

static void queue_bytes(struct connection *connection, const void *bytes, size_t count) {
    if (connection->queued + count > (size_t)streams * OUTPUT_BYTES_PER_STREAM) return fail(connection);
    memcpy(connection->output + connection->queued, bytes, count);
    connection->queued += count;
}

static void queue_frame(struct connection *connection, uint8_t type, uint8_t flags, uint32_t stream, const void *payload,
                        uint8_t count) {
    queue_bytes(connection, (uint8_t[]){0, 0, count, type, flags}, 5);
    queue_bytes(connection, &(uint32_t){htonl(stream)}, 4);
    queue_bytes(connection, payload, count);
}

static void queue_request(struct connection *connection, struct request *request) {
    char text[OUTPUT_BYTES_PER_STREAM];
    request->sent_at = now();
    request->body = 0;
    if (kind != RETRY) {
        int count = sprintf(text, "GET " PATH " HTTP/1.1\r\nHost: %s\r\nUser-Agent: crowd\r\nAccept: */*\r\n\r\n", host);
        return queue_bytes(connection, text, (size_t)count);
    }
    request->stream = connection->next_stream;
    connection->next_stream += 2;
    // HPACK for GET, https, the path and the authority.
    int count = sprintf(text, "\x82\x87\x04%c%s\x01%c%s", (int)strlen(PATH), PATH, (int)strlen(host), host);
    queue_frame(connection, HEADERS, END_STREAM | END_HEADERS, request->stream, text, (uint8_t)count);
}

static void dial(struct connection *connection) {
    int descriptor = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0), on = 1;
    require(descriptor >= 0, "out of descriptors");
    setsockopt(descriptor, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    setsockopt(descriptor, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &on, sizeof on);
    struct sockaddr_in source = {.sin_family = AF_INET, .sin_addr = {htonl(FIRST_SOURCE + dials++ % SOURCES)}};
    require(bind(descriptor, (struct sockaddr *)&source, sizeof source) == 0, "cannot bind a source address");
    // A failure shows in the first read.
    connect(descriptor, (struct sockaddr *)&server, sizeof server);
    struct epoll_event event = {.events = EPOLLIN | EPOLLOUT | EPOLLET, .data.ptr = connection};
    epoll_ctl(poller, EPOLL_CTL_ADD, descriptor, &event);
    *connection = (struct connection){
        .is_open = true,
        .descriptor = descriptor,
        .next_stream = 1,
        .output = connection->output,
        .requests = connection->requests,
    };
    if (kind != RETRY) return;
    queue_bytes(connection, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", 24);
    queue_frame(connection, SETTINGS, 0, 0, "", 0);
    queue_frame(connection, WINDOW_UPDATE, 0, 0, &(uint32_t){htonl(1 << 30)}, 4);
}

static struct connection *choose_connection(void) {
    if (kind == RETRY) return &connections[begun % connection_count];
    while (idle != NULL && !idle->is_open) push(&closed, pop(&idle));
    return pop(idle != NULL ? &idle : &closed);
}

static void begin_request(void) {
    begun += 1;
    struct connection *connection = choose_connection();
    for (int index = 0; connection != NULL && index < streams; index += 1) {
        struct request *request = &connection->requests[index];
        if (request->is_waiting) continue;
        if (!connection->is_open) dial(connection);
        *request = (struct request){.is_waiting = true, .began_at = now()};
        waiting += 1;
        queue_request(connection, request);
        return flush(connection);
    }
    outcomes[UNSENT] += 1;
}

// A response's head must arrive in one piece.
static void take_http1(struct connection *connection, char *bytes, size_t count) {
    struct request *request = connection->requests;
    if (!request->is_waiting) return hang_up(connection);
    if (!request->has_head) {
        char *end = memmem(bytes, count, "\r\n\r\n", 4);
        if (end == NULL) return fail(connection);
        *end = 0;
        const char *length = strcasestr(bytes, "content-length:");
        if (length == NULL) return fail(connection);
        request->has_head = true;
        request->wanted = strtoul(strchr(length, ':') + 1, NULL, 10);
        request->is_ok = strncmp(bytes, "HTTP/1.1 200", 12) == 0 && request->wanted == BODY_BYTES;
        request->closes = strcasestr(bytes, "connection: close") != NULL;
        count -= (size_t)(end + 4 - bytes);
    }
    request->body += count;
    if (request->body >= request->wanted) finish(connection, request, request->is_ok ? ANSWERED : REFUSED);
}

static size_t payload_bytes(const uint8_t *frame) { return (size_t)(frame[0] << 16 | frame[1] << 8 | frame[2]); }

// The body's length proves the status, so response headers are not decoded.
static void take_frame(struct connection *connection, const uint8_t *frame) {
    uint8_t type = frame[3], flags = frame[4];
    uint32_t stream;
    memcpy(&stream, frame + 5, 4);
    if (type == GOAWAY) return fail(connection);
    if (type == SETTINGS && !(flags & ACK)) return queue_frame(connection, SETTINGS, ACK, 0, "", 0);
    if (type == PING && !(flags & ACK)) return queue_frame(connection, PING, ACK, 0, frame + FRAME_HEAD, PING_BYTES);
    for (int index = 0; index < streams; index += 1) {
        struct request *request = &connection->requests[index];
        if (!request->is_waiting || request->stream != ntohl(stream)) continue;
        if (type == DATA) request->body += payload_bytes(frame);
        if (type == RESET || (flags & END_STREAM)) finish(connection, request, request->body == BODY_BYTES ? ANSWERED : REFUSED);
        return;
    }
}

static void take_http2(struct connection *connection, char *bytes, size_t count) {
    uint8_t *frame = connection->frame;
    while (count > 0 && connection->is_open) {
        size_t received = connection->frame_received;
        size_t wanted = received < FRAME_HEAD ? FRAME_HEAD : FRAME_HEAD + payload_bytes(frame);
        size_t piece = MIN(count, wanted - received);
        if (received < sizeof connection->frame) memcpy(frame + received, bytes, MIN(piece, sizeof connection->frame - received));
        bytes += piece;
        count -= piece;
        connection->frame_received += piece;
        if (connection->frame_received < FRAME_HEAD + payload_bytes(frame)) continue;
        connection->frame_received = 0;
        take_frame(connection, frame);
    }
}

static void serve(struct connection *connection) {
    static char bytes[16384];
    if (!connection->is_connected && context != NULL) {
        connection->tls = SSL_new(context);
        SSL_set_fd(connection->tls, connection->descriptor);
        SSL_set_tlsext_host_name(connection->tls, host);
        SSL_set_connect_state(connection->tls);
    }
    connection->is_connected = true;
    while (connection->is_open) {
        int count =
            context ? SSL_read(connection->tls, bytes, sizeof bytes) : (int)read(connection->descriptor, bytes, sizeof bytes);
        if (count <= 0) return would_block(connection, count) ? flush(connection) : fail(connection);
        (kind == RETRY ? take_http2 : take_http1)(connection, bytes, (size_t)count);
    }
}

static void expire_requests(struct connection *connection, double time) {
    for (int index = 0; index < streams; index += 1) {
        struct request *request = &connection->requests[index];
        if (!request->is_waiting) continue;
        bool gives_up = time - request->began_at > PATIENCE_SECONDS;
        if (gives_up) finish(connection, request, LATE);
        bool cancels = kind == RETRY && (gives_up || time - request->sent_at > RETRY_SECONDS);
        if (!cancels) continue;
        queue_frame(connection, RESET, 0, request->stream, &(uint32_t){htonl(CANCEL)}, 4);
        if (!gives_up) queue_request(connection, request);
    }
    if (kind == RETRY) flush(connection);
}

static void report(double seconds) {
    printf("{\"seconds\": %f, \"sent\": %ld, \"answered\": %ld, \"refused\": %ld, \"broken\": %ld, \"late\": %ld, "
           "\"dials\": %ld, \"answer_seconds\": %f}\n",
           seconds, begun - outcomes[UNSENT], outcomes[ANSWERED], outcomes[REFUSED], outcomes[BROKEN], outcomes[LATE], dials,
           answer_seconds);
    fflush(stdout);
}

// The schedule starts afterwards. Otherwise, slow handshakes would make the pool larger.
static void open_pool(int size) {
    for (int index = 0; index < MIN(size, connection_count); index += 1) begin_request();
    struct epoll_event event;
    while (waiting > 0 && epoll_wait(poller, &event, 1, 1000) == 1) serve(event.data.ptr);
    begun = 0;
}

static void run(double rate) {
    double began_at = now(), reported_at = 0;
    int pause_milliseconds = rate > 0 ? (int)MAX(2, MIN(50, 1000 / rate)) : 50;
    for (;;) {
        double time = now();
        long due = rate > 0 ? (long)((time - began_at) * rate) - begun : connection_count - waiting;
        for (long index = 0; index < MIN(due, BATCH); index += 1) begin_request();
        struct epoll_event events[4 * BATCH];
        int count = epoll_wait(poller, events, 4 * BATCH, due > BATCH ? 0 : pause_milliseconds);
        for (int index = 0; index < count; index += 1) serve(events[index].data.ptr);
        if (time - reported_at < REPORT_SECONDS) continue;
        reported_at = time;
        for (int index = 0; index < connection_count; index += 1) expire_requests(&connections[index], time);
        report(time - began_at);
    }
}

int main(int count, char **words) {
    require(count == 9 && strlen(words[7]) < 127, "usage: crowd KIND CONNECTIONS RATE SCHEME ADDRESS PORT HOST FIRST");
    signal(SIGPIPE, SIG_IGN);
    if (strcmp(words[1], "connect") == 0) kind = CONNECT;
    if (strcmp(words[1], "retry") == 0) kind = RETRY;
    streams = kind == RETRY ? HTTP2_STREAMS : 1;
    connection_count = atoi(words[2]);
    server.sin_family = AF_INET;
    server.sin_addr.s_addr = inet_addr(words[5]);
    server.sin_port = htons((uint16_t)atoi(words[6]));
    host = words[7];
    if (strcmp(words[4], "https") == 0) {
        context = SSL_CTX_new(TLS_client_method());
        SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION);
        SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS);
        if (kind == RETRY) SSL_CTX_set_alpn_protos(context, (const uint8_t *)"\x02h2", 3);
    }
    poller = epoll_create1(0);
    connections = calloc((size_t)connection_count, sizeof *connections);
    require(connection_count > 0 && connections != NULL, "cannot make that many connections");
    for (int index = 0; index < connection_count; index += 1) {
        struct connection *connection = &connections[index];
        connection->output = calloc((size_t)streams, OUTPUT_BYTES_PER_STREAM);
        connection->requests = calloc((size_t)streams, sizeof *connection->requests);
        require(connection->output != NULL && connection->requests != NULL, "out of memory");
        push(&closed, connection);
    }
    open_pool(atoi(words[8]));
    run(atof(words[3]));
}
