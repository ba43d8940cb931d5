// The load of `perf/run production` and `deployed`: TLS connections and a browser's headers.
//
//     browsers [ADDRESS:]PORT KIND CONNECTIONS ENDPOINTS SECONDS RATE [PREFIX DOMAIN [COOKIE [AUTHORIZATION]]]
//
// KIND is http1 or http2, with kept connections, one request at a time on each, and responses of 4 KiB. These are variants:
//   pages     runs 8 streams on each HTTP/2 connection, all to the endpoint of its SNI
//   slow      the same, but the service takes 0 to 10 ms for each response
//   connect   makes a new connection with a full handshake for each request
//   large     gets 1 MiB
//   mixed     gets 1 MiB for one request in 50. Only the small responses count in the latencies.
// With a RATE above 0, the connections take turns to send that many requests per second. Each keeps to the endpoint of its SNI.
// Otherwise each request chooses one at random. The hosts are e0.example, e1.example and so on. Every body is checked.
// After "Connection: close" or GOAWAY, a connection finishes its requests and is opened again.
// PREFIX and DOMAIN replace "e" and "example". With them, all connections keep to their SNI, and send a cookie of 330 bytes.
// If PIKO_ORIGIN is set, they call an API as a page of that origin does, and AUTHORIZATION is that API's own.
//
// It warms up, prints "begin", and waits for an empty line. After the measurement it prints "end" and one JSON object.
// No request is under way at either word. Another line starts the next round on the same connections.
#include "pattern.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

enum { BODY_BYTES = 4096, INPUT_BYTES = 32768, HEADER_COUNT = 9, LATENCIES_MAX = 1 << 22, FRAME_HEAD = 9 };
enum { LARGE_BYTES = 1 << 20, LARGE_EVERY = 50, PAGE_STREAMS = 8, OUTPUT_BYTES = 4096 };
enum { REFERER_HEADER = 4, COOKIE_HEADER = 5, TOKEN_HEADER = 8, LONG_COOKIE_BYTES = 330 };
enum { DATA = 0, HEADERS = 1, RESET = 3, SETTINGS = 4, PING = 6, GOAWAY = 7, WINDOW_UPDATE = 8 };
enum { END_STREAM = 1, ACK = 1, END_HEADERS = 4 };
static const double WARMUP_SECONDS_MAX = 0.3, WARMUP_SHARE = 0.3;
static const char CLOSE_LINE[] = "\r\nConnection: close\r\n";

static const char *headers[HEADER_COUNT][2] = {
    {"user-agent", "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0"},
    {"accept", "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"},
    {"accept-language", "en-US,en;q=0.5"},
    {"accept-encoding", "gzip, deflate, br, zstd"},
    {"referer", "https://app.example/dashboard/overview"},
    [COOKIE_HEADER] = {"cookie", "session=7f3c9a1e5b2d48c6a0e4f8b1d3c5a7e9; theme=dark; consent=1"},
    {"sec-fetch-dest", "document"},
    {"sec-fetch-mode", "navigate"},
    {"sec-fetch-site", "same-origin"},
};

struct exchange {
    bool is_waiting, has_head;
    double sent_at;
    uint32_t stream;
    size_t body, wanted;
};

struct client {
    SSL *tls;
    char host[64];
    uint32_t requests;
    bool is_dismissed;
    struct exchange exchanges[PAGE_STREAMS];
    size_t held, queued;
    uint8_t input[INPUT_BYTES], output[OUTPUT_BYTES];
};

static bool is_http2, reconnects, is_large, is_mixed, keeps_endpoint;
static SSL_CTX *context;
static const char *prefix = "e", *domain = "example", *http2_path = "/bytes/4096";
static struct sockaddr_in server;
static int poller, endpoints, connections, streams, rate, under_way;
static struct client *clients;
static char header_lines[2048];
static float latencies[LATENCIES_MAX];
static size_t measured, timed, total;

static void require(bool holds, const char *problem) {
    if (holds) return;
    fprintf(stderr, "browsers: %s\n", problem);
    exit(1);
}

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (double)time.tv_sec + (double)time.tv_nsec / 1e9;
}

static void queue_bytes(struct client *client, const void *bytes, size_t count) {
    require(client->queued + count <= OUTPUT_BYTES, "too much output waits");
    memcpy(client->output + client->queued, bytes, count);
    client->queued += count;
}

static void flush(struct client *client) {
    int count = (int)client->queued;
    require(count == 0 || SSL_write(client->tls, client->output, count) == count, "a write failed");
    client->queued = 0;
}

static void queue_frame(struct client *client, uint8_t type, uint8_t flags, uint32_t stream, const void *payload, size_t count) {
    uint8_t head[FRAME_HEAD] = {0, (uint8_t)(count >> 8), (uint8_t)count, type, flags};
    stream = htonl(stream);
    memcpy(head + 5, &stream, 4);
    queue_bytes(client, head, FRAME_HEAD);
    queue_bytes(client, payload, count);
}

// Writes an HPACK string (RFC 7541 section 5.2).
static uint8_t *put_text(uint8_t *at, const char *text) {
    size_t length = strlen(text), rest = length;
    if (length >= 127) {
        *at++ = 127;
        for (rest -= 127; rest >= 128; rest >>= 7) *at++ = (uint8_t)(rest | 128);
    }
    *at++ = (uint8_t)rest;
    return mempcpy(at, text, length);
}

// Like a browser, the first request puts its headers into the HPACK table and later requests refer to them.
static void queue_http2(struct client *client, uint32_t stream) {
    uint8_t block[2048] = {0x82, 0x87, 0x04};
    uint8_t *at = put_text(block + 3, http2_path);
    *at++ = 0x01;
    at = put_text(at, client->host);
    for (int index = 0; index < HEADER_COUNT; index += 1) {
        if (client->requests > 0) {
            *at++ = (uint8_t)(0x80 | (61 + HEADER_COUNT - index));
        } else {
            *at++ = 0x40;
            at = put_text(put_text(at, headers[index][0]), headers[index][1]);
        }
    }
    if (client->requests % 4096 == 0) {
        uint32_t window = htonl(4096 * BODY_BYTES);
        queue_frame(client, WINDOW_UPDATE, 0, 0, &window, 4);
    }
    queue_frame(client, HEADERS, END_STREAM | END_HEADERS, stream, block, (size_t)(at - block));
}

static void queue_request(struct client *client, struct exchange *exchange) {
    char *host = client->host, text[2048];
    if (!keeps_endpoint) snprintf(host, sizeof client->host, "%s%ld.%s", prefix, random() % endpoints, domain);
    exchange->stream = 2 * client->requests + 1;
    if (is_http2) {
        queue_http2(client, exchange->stream);
    } else {
        int count =
            snprintf(text, sizeof text, "GET /bytes/%zu HTTP/1.1\r\nHost: %s\r\n%s\r\n", exchange->wanted, host, header_lines);
        queue_bytes(client, text, (size_t)count);
    }
    client->requests += 1;
}

static void check_body(struct exchange *exchange, const uint8_t *bytes, size_t count) {
    require(exchange->body + count <= exchange->wanted && memcmp(bytes, pattern_at(exchange->body), count) == 0,
            "a body has wrong bytes");
    exchange->body += count;
}

static void complete(struct exchange *exchange) {
    require(exchange->body == exchange->wanted, "a body is too short");
    exchange->is_waiting = false;
    under_way -= 1;
    total += 1;
    measured += 1;
    if (is_mixed && exchange->wanted == LARGE_BYTES) return;
    latencies[timed++ % LATENCIES_MAX] = (float)((now() - exchange->sent_at) * 1e6);
}

static void take_http1(struct client *client) {
    struct exchange *exchange = &client->exchanges[0];
    size_t head = 0;
    if (!exchange->has_head) {
        const uint8_t *end = memmem(client->input, client->held, "\r\n\r\n", 4);
        if (end == NULL) return;
        require(memcmp(client->input, "HTTP/1.1 200 ", 13) == 0, "a status is not 200");
        head = (size_t)(end + 4 - client->input);
        exchange->has_head = true;
        client->is_dismissed = memmem(client->input, head, CLOSE_LINE, strlen(CLOSE_LINE)) != NULL;
    }
    check_body(exchange, client->input + head, client->held - head);
    client->held = 0;
    if (exchange->body == exchange->wanted) complete(exchange);
}

static struct exchange *exchange_of(struct client *client, const uint8_t *frame) {
    uint32_t stream;
    memcpy(&stream, frame + 5, 4);
    int index = 0;
    while (index < streams && client->exchanges[index].stream != ntohl(stream)) index += 1;
    require(index < streams && client->exchanges[index].is_waiting, "a frame belongs to no request");
    return &client->exchanges[index];
}

// The server will not answer the streams beyond the one that its GOAWAY names.
static void take_goaway(struct client *client, const uint8_t *payload) {
    uint32_t words[2];
    memcpy(words, payload, sizeof words);
    require(words[1] == 0, "the server ended a connection with an error");
    client->is_dismissed = true;
    for (int index = 0; index < streams; index += 1) {
        struct exchange *exchange = &client->exchanges[index];
        if (!exchange->is_waiting || exchange->stream <= ntohl(words[0])) continue;
        exchange->is_waiting = false;
        under_way -= 1;
    }
}

// The body proves the status, so response headers are not decoded.
static void take_http2(struct client *client) {
    size_t used = 0;
    while (client->held - used >= FRAME_HEAD) {
        const uint8_t *frame = client->input + used;
        size_t count = (size_t)(frame[0] << 16 | frame[1] << 8 | frame[2]);
        if (client->held - used < FRAME_HEAD + count) break;
        used += FRAME_HEAD + count;
        uint8_t type = frame[3], flags = frame[4];
        require(type != RESET, "the server reset a stream");
        if (type == GOAWAY) take_goaway(client, frame + FRAME_HEAD);
        if (type == SETTINGS && !(flags & ACK)) queue_frame(client, SETTINGS, ACK, 0, "", 0);
        if (type == PING && !(flags & ACK)) queue_frame(client, PING, ACK, 0, frame + FRAME_HEAD, 8);
        if (type == DATA) check_body(exchange_of(client, frame), frame + FRAME_HEAD, count);
        if ((type == DATA || type == HEADERS) && (flags & END_STREAM)) complete(exchange_of(client, frame));
    }
    client->held -= used;
    memmove(client->input, client->input + used, client->held);
}

static void shake_hands(struct client *client) {
    int result = SSL_connect(client->tls);
    require(result == 1 || SSL_get_error(client->tls, result) == SSL_ERROR_WANT_READ, "a handshake failed");
    if (result == 1 && reconnects) queue_request(client, &client->exchanges[0]);
}

static void open_client(struct client *client) {
    int descriptor = socket(AF_INET, SOCK_STREAM, 0), on = 1;
    setsockopt(descriptor, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    require(connect(descriptor, (struct sockaddr *)&server, sizeof server) == 0, "cannot connect");
    client->tls = SSL_new(context);
    SSL_set_fd(client->tls, descriptor);
    snprintf(client->host, sizeof client->host, "%s%ld.%s", prefix, (client - clients) % endpoints, domain);
    if (keeps_endpoint) SSL_set_tlsext_host_name(client->tls, client->host);
    if (reconnects) fcntl(descriptor, F_SETFL, O_NONBLOCK);
    shake_hands(client);
    if (is_http2) {
        queue_bytes(client, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", 24);
        queue_frame(client, SETTINGS, 0, 0, "", 0);
        flush(client);
    }
    fcntl(descriptor, F_SETFL, O_NONBLOCK);
    epoll_ctl(poller, EPOLL_CTL_ADD, descriptor, &(struct epoll_event){.events = EPOLLIN, .data.ptr = client});
}

static void close_client(struct client *client) {
    SSL_shutdown(client->tls);
    close(SSL_get_fd(client->tls));
    SSL_free(client->tls);
}

static void reopen_client(struct client *client) {
    close_client(client);
    *client = (struct client){0};
    open_client(client);
}

static bool is_idle(const struct client *client) {
    for (int index = 0; index < streams; index += 1) {
        if (client->exchanges[index].is_waiting) return false;
    }
    return true;
}

// Starts as many exchanges as the connection lacks.
static void fill(struct client *client) {
    if (client->is_dismissed && !reconnects) return;
    for (int index = 0; index < streams; index += 1) {
        struct exchange *exchange = &client->exchanges[index];
        if (exchange->is_waiting) continue;
        bool wants_large = is_large || (is_mixed && random() % LARGE_EVERY == 0);
        *exchange = (struct exchange){.is_waiting = true, .sent_at = now(), .wanted = wants_large ? LARGE_BYTES : BODY_BYTES};
        under_way += 1;
        if (reconnects) {
            open_client(client);
        } else {
            queue_request(client, exchange);
        }
    }
    flush(client);
}

static void receive(struct client *client) {
    if (reconnects && !SSL_is_init_finished(client->tls)) return shake_hands(client);
    do {
        int count = SSL_read(client->tls, client->input + client->held, (int)(INPUT_BYTES - client->held));
        if (count <= 0) {
            if (SSL_get_error(client->tls, count) == SSL_ERROR_WANT_READ) return;
            require(is_idle(client), "a connection ended");
            ERR_clear_error();
            return reopen_client(client);
        }
        client->held += (size_t)count;
        (is_http2 ? take_http2 : take_http1)(client);
        if (reconnects && !client->exchanges[0].is_waiting) return close_client(client);
        if (client->is_dismissed && is_idle(client)) return reopen_client(client);
    } while (SSL_has_pending(client->tls));
}

// Returns the number of connections that had input.
static int serve_events(int milliseconds, bool refills) {
    struct epoll_event events[256];
    int count = epoll_wait(poller, events, 256, milliseconds);
    for (int index = 0; index < count; index += 1) {
        struct client *client = events[index].data.ptr;
        receive(client);
        if (refills) fill(client);
        flush(client);
    }
    return count;
}

// Sends requests for that long, and awaits the last responses. Returns how long both took.
static double run(double seconds) {
    static int turn;
    double began = now(), due = began;
    measured = 0;
    timed = 0;
    for (int index = 0; rate == 0 && index < connections; index += 1) fill(&clients[index]);
    while (rate > 0 && now() < began + seconds) {
        for (; due <= now(); due += 1.0 / rate) fill(&clients[turn++ % connections]);
        serve_events(1, false);
    }
    while (under_way > 0) require(serve_events(20000, now() < began + seconds) != 0, "no response came for 20 seconds");
    return now() - began;
}

static int compare(const void *one, const void *other) {
    float first = *(const float *)one, second = *(const float *)other;
    return (first > second) - (first < second);
}

static void measure(double planned) {
    total = 0;
    double warmup = planned * WARMUP_SHARE;
    run(warmup < WARMUP_SECONDS_MAX ? warmup : WARMUP_SECONDS_MAX);
    puts("begin");
    getchar();
    double seconds = run(planned);
    puts("end");
    size_t kept = timed < LATENCIES_MAX ? timed : LATENCIES_MAX;
    require(kept > 0, "no response came");
    qsort(latencies, kept, sizeof *latencies, compare);
    printf("{\"exchanges\": %zu, \"total\": %zu, \"seconds\": %f, \"p50\": %.0f, \"p99\": %.0f}\n", measured, total, seconds,
           latencies[kept / 2], latencies[kept * 99 / 100]);
}

// `last` follows the usual cookies.
static const char *long_cookie(const char *last) {
    static char cookie[LONG_COOKIE_BYTES + 1] = "theme=dark; consent=1; session=";
    for (size_t index = strlen(cookie); index < LONG_COOKIE_BYTES; index += 1) cookie[index] = (char)('a' + random() % 26);
    size_t length = strlen(last);
    require(length < LONG_COOKIE_BYTES / 2, "the cookie is too long");
    if (length > 0) snprintf(cookie + LONG_COOKIE_BYTES - length - 2, length + 3, "; %s", last);
    return cookie;
}

static struct sockaddr_in read_address(char *text) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    char *colon = strchr(text, ':');
    if (colon != NULL) {
        *colon = 0;
        require(inet_pton(AF_INET, text, &address.sin_addr) == 1, "ADDRESS is not an IPv4 address");
    }
    address.sin_port = htons((uint16_t)atoi(colon != NULL ? colon + 1 : text));
    return address;
}

int main(int count, char **words) {
    bool has_domain = count >= 9 && count <= 11;
    require(count == 7 || has_domain,
            "usage: browsers [ADDRESS:]PORT KIND CONNECTIONS ENDPOINTS SECONDS RATE [PREFIX DOMAIN [COOKIE [AUTHORIZATION]]]");
    if (has_domain) {
        prefix = words[7];
        domain = words[8];
        headers[COOKIE_HEADER][1] = long_cookie(count >= 10 ? words[9] : "");
    }
    if (count == 11) {
        require(strlen(words[10]) < 800, "AUTHORIZATION is too long");
        headers[TOKEN_HEADER][0] = "x-piko-authorization";
        headers[TOKEN_HEADER][1] = words[10];
        const char *origin = getenv("PIKO_ORIGIN");
        if (origin != NULL) {
            headers[TOKEN_HEADER][0] = "authorization";
            headers[REFERER_HEADER][0] = "origin";
            headers[REFERER_HEADER][1] = origin;
        }
    }
    bool is_slow = strcmp(words[2], "slow") == 0;
    if (is_slow) http2_path = "/slow/bytes/4096";
    bool loads_pages = is_slow || strcmp(words[2], "pages") == 0;
    streams = loads_pages ? PAGE_STREAMS : 1;
    is_http2 = loads_pages || strcmp(words[2], "http2") == 0;
    is_large = strcmp(words[2], "large") == 0;
    reconnects = strcmp(words[2], "connect") == 0;
    is_mixed = strcmp(words[2], "mixed") == 0;
    server = read_address(words[1]);
    endpoints = atoi(words[4]);
    connections = atoi(words[3]);
    rate = atoi(words[6]);
    keeps_endpoint = has_domain || rate > 0 || reconnects || loads_pages;
    poller = epoll_create1(0);
    clients = calloc((size_t)connections, sizeof *clients);
    require(endpoints > 0 && clients != NULL && pattern_make() == 0, "cannot start");
    signal(SIGPIPE, SIG_IGN);
    srandom((unsigned)getpid());
    setvbuf(stdout, NULL, _IOLBF, 0);
    for (int index = 0; index < HEADER_COUNT; index += 1) {
        sprintf(header_lines + strlen(header_lines), "%s: %s\r\n", headers[index][0], headers[index][1]);
    }
    context = SSL_CTX_new(TLS_client_method());
    SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION);
    SSL_CTX_set_ciphersuites(context, "TLS_AES_128_GCM_SHA256");
    SSL_CTX_set1_groups_list(context, "X25519:P-256");
    SSL_CTX_set_read_ahead(context, 1);
    SSL_CTX_set_alpn_protos(context, (const uint8_t *)(is_http2 ? "\x02h2" : "\x08http/1.1"), is_http2 ? 3 : 9);
    for (int index = 0; !reconnects && index < connections; index += 1) open_client(&clients[index]);

    do {
        measure(atof(words[5]));
    } while (getchar() != EOF);
    return 0;
}
