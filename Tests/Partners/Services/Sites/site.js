// The site that cases.py describes, for Node. Argument: the port.

const { setTimeout: sleep } = require("node:timers/promises");
const { text } = require("node:stream/consumers");

const report = (job, result) => console.error(JSON.stringify({ msg: job, result }));

/** Resolves to the number of bytes that arrived, also if the connection ends first. */
function read(request) {
  return new Promise((resolve) => {
    const socket = request.socket;
    let count = 0;
    const finish = () => {
      socket.off("close", finish);
      resolve(String(count));
    };
    request.on("data", (piece) => (count += piece.length));
    request.on("end", finish).on("error", finish);
    socket.on("close", finish);
  });
}

const pages = {
  async "/count"(request, response, query) {
    if (query.has("busy")) await sleep(1000);
    response.end(await read(request));
  },
  async "/export"(request, response, query) {
    await read(request);
    for (let row = 0; row < 4; row += 1) {
      if (row === 2 && query.has("fail")) return response.destroy();
      response.write("row\n");
      await sleep(50);
    }
    response.end();
  },
  async "/store"(request, response, query) {
    const stored = read(request);
    response.writeHead(202, { "Content-Length": 8 }).end("accepted");
    report(query.get("job"), await stored);
  },
  async "/work"(request, response, query) {
    await read(request);
    response.writeHead(202, { "Content-Length": 8 }).end("accepted");
    await sleep(500);
    report(query.get("job"), "finished");
  },
  "/app/": (_, response) => response.end("start"),
  async "/app/login"(request, response) {
    if (request.method === "GET") return response.end("form");
    const user = new URLSearchParams(await text(request)).get("user");
    response.writeHead(303, { Location: "/app/account", "Set-Cookie": `user=${user}; Path=/app; HttpOnly` }).end();
  },
  "/app/account"(request, response) {
    const user = request.headers.cookie?.match(/user=(\w+)/)?.[1];
    if (user) return response.end(`account of ${user}`);
    response.writeHead(302, { Location: "/app/login" }).end();
  },
};

const server = require("node:http").createServer((request, response) => {
  const url = new URL(request.url, "http://site");
  const page = pages[url.pathname];
  if (page) return page(request, response, url.searchParams);
  response.writeHead(404).end();
});
server.listen(Number(process.argv[2]), "0.0.0.0");
