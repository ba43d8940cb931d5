"""Unusual responses that Piko must accept."""



OK = "HTTP/1.1 200 OK\r\n"
CHUNKED = OK + "Transfer-Encoding: chunked\r\n\r\n"
TAKEN = {
    "spaces behind sizes": CHUNKED + "5   \r\nhello\r\n0 \r\n\r\n",
    "spaces around extensions": CHUNKED + "5 ; a = \"b\r\nhello\r\n0;\r\n\r\n",
    "lines that end with LF": "HTTP/1.1 200 OK\nX: 1\nContent-Length: 5\n\nhello",
    "chunks that end with LF": "HTTP/1.1 200 OK\nTransfer-Encoding: chunked\n\n5\nhello\n0\nX: 1\n\n",
    "an interim response with LF": "HTTP/1.1 103 Early Hints\nLink: a\n\nHTTP/1.1 200 OK\nContent-Length: 5\n\nhello",
    "one length twice": OK + "Content-Length: 5\r\nContent-Length: 5\r\n\r\nhello",
    "one length in a list": OK + "Content-Length: 5, 5\r\n\r\nhello",
    "a length with zeros": OK + "Content-Length: 0005\r\n\r\nhello",
    "a length and chunks": OK + "Content-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n\r\n",
    "chunks in HTTP/1.0": "HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n\r\n",
    "no reason phrase": "HTTP/1.1 200\r\nContent-Length: 5\r\n\r\nhello",
    "empty lines first": "\r\n\r\n" + OK + "Content-Length: 5\r\n\r\nhello",
    "a folded field": OK + "X: a\r\n b\r\nContent-Length: 5\r\n\r\nhello",
    "control characters": OK + "X: \x1b[1m\r\nContent-Length: 5\r\n\r\nhello",
    "another minor version": "HTTP/1.2 200 OK\r\nContent-Length: 5\r\n\r\nhello",
}
