// Reads a new connection's TLS ClientHello or first request head, within a time limit. It consumes neither: the next owner gets the bytes.

import PikoBase
import PikoMemory
import PikoReactor
import PikoWire

/// One connection whose role or endpoint is not known yet.
final class OpeningReader: ChannelDelegate {
    /// What to read.
    enum Goal {
        case hello(TLSOpening)
        case head(HeadParser)
    }

    /// The stream is still open in all cases but `ended`.
    enum Outcome {
        case hello(ClientHello, isPostgres: Bool)
        /// The input starts with a CancelRequest of Postgres.
        case cancel(length: Int)
        case badHello(ClientHelloError)
        case head(Head)
        case badHead(HTTPError)
        case timedOut
        case ended
    }

    private let stream: Stream
    private var opening: TLSOpening?
    private var parser = HeadParser(kind: .request)
    private var head = Head()
    private var input: ByteBuffer
    private var timer: CallbackTimer?
    private var done: ((OpeningReader, Outcome, consuming ByteBuffer) -> Void)?

    /// `input`: bytes that were read before. `done` runs once.
    init(
        _ stream: Stream, _ goal: Goal, input: consuming ByteBuffer,
        _ done: @escaping (OpeningReader, Outcome, consuming ByteBuffer) -> Void
    ) {
        self.stream = stream
        self.input = input
        self.done = done
        switch goal {
        case .hello(let opening): self.opening = opening
        case .head(let parser): self.parser = parser
        }
        super.init()
    }

    func start(within time: Duration) {
        timer = CallbackTimer(stream.loop) { [unowned self] in end(.timedOut) }
        timer?.schedule(after: time)
        stream.delegate = self
        stream.resumeReading()
        if !input.isEmpty { advance() }
    }

    /// Closes the connection.
    func giveUp() {
        stream.close()
        end(.ended)
    }

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        input.append(bytes.span)
        advance()
    }

    override func channelEnded(_ channel: Channel) { giveUp() }

    override func channelFailed(_ channel: Channel, error: ChannelError) { end(.ended) }

    private func advance() {
        if let outcome = opening == nil ? readHead() : readHello() { end(outcome) }
    }

    private func readHead() -> Outcome? {
        do throws(HTTPError) {
            let progress = try input.withSpan(0..<input.count) { bytes throws(HTTPError) in try parser.parse(bytes, into: &head) }
            return progress == .complete ? .head(head) : nil
        } catch {
            return .badHead(error)
        }
    }

    private func readHello() -> Outcome? {
        guard var state = opening.take() else { return nil }
        defer { opening = state }
        do throws(ClientHelloError) {
            while true {
                let step = try input.withSpan(0..<input.count) { bytes throws(ClientHelloError) in try state.next(bytes) }
                switch step {
                case .needMore: return nil
                case .hello(let hello): return .hello(hello, isPostgres: state.isPostgres)
                case .cancel(let length): return .cancel(length: length)
                case .answer(let byte):
                    input.consume(TLSOpening.requestBytes)
                    let answer: [UInt8] = [byte]
                    stream.write(answer.span)
                }
            }
        } catch {
            return .badHello(error)
        }
    }

    private func end(_ outcome: Outcome) {
        timer?.cancel()
        if stream.isAlive {
            stream.pauseReading()
            stream.delegate = nil
        }
        var taken = ByteBuffer()
        swap(&taken, &input)
        done.take()?(self, outcome, taken)
    }
}
