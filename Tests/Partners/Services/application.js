// The site of application.py, for Node. Arguments: the port, the most connections, and the number of events.

const [port, connectionsMax, events] = process.argv.slice(2).map(Number);

const server = require("node:http").createServer(async (request, response) => {
  if (request.url === "/refuse") return response.writeHead(429).end("ok");
  await new Promise((resolve) => request.resume().on("end", resolve));
  if (request.url === "/form") return response.writeHead(303, { Location: "/" }).end("ok");
  if (request.url !== "/events") return response.end("ok");
  response.writeHead(200, { "Content-Type": "text/event-stream" });
  for (let count = 0; count < events; count += 1) {
    response.write("data: tick\n\n");
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
  response.end();
});
server.maxConnections = connectionsMax;
server.listen(port, "0.0.0.0");
