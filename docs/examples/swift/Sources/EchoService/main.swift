// An echo service on the endpoint "echo". It opens no port.
import Piko

let url: String = CommandLine.arguments.dropFirst().first ?? "http://localhost:8001"
let piko: PikoClient = PikoClient(url: url)

Task { [events = piko.events] in
    for await event in events { print(event.kind) }
}

try await piko.serve("echo") { connection in
    for try await bytes in connection.inbound {
        try await connection.write(bytes)
    }
}
