// Sends a greeting to the endpoint "echo" through the server's proxy port, and prints the answer.
import Piko

let url: String = CommandLine.arguments.dropFirst().first ?? "http://localhost:8000"

let answer: [UInt8] = try await PikoClient(url: url).withConnection(to: "echo") { connection in
    try await connection.write("hello".utf8)
    await connection.finish()
    return try await connection.inbound.reduce([], +)
}
print(String(decoding: answer, as: UTF8.self))
