// `piko http ./dist`: a read-only file server inside the agent. The listener reaches it like any other service, so passwords, logs and
// the inspector work for it too. Its socket is private, so other local users can't get around those passwords.

internal import Glibc
internal import PikoConfig
internal import PikoMemory
internal import PikoReactor
internal import PikoWire

/// Serves one folder or file.
final class FolderServer: ListenerDelegate {
    /// Files that are being sent at once. Further requests get 503.
    static let transfersMax = 1_024

    let files: SharedFiles
    fileprivate var transferCount = 0
    private let socket: PrivateSocket
    private var listener: Listener?
    private var resume: CallbackTimer?

    /// Whether a command's ADDR means a folder or a file. "3000" is a port, even if a folder has that name. For `piko agent http`, a bare
    /// word stays the error that it has always been.
    static func isMeant(by text: String, isShort: Bool) -> Bool {
        guard (try? ServiceAddress(settingText: text)) == nil else { return false }
        if ["/", "./", "../"].contains(where: (text + "/").hasPrefix) { return !text.isEmpty }
        // `piko http app` is more likely a forgotten port than a wish to publish the program "app".
        return isShort && (FileContents.isDirectory(text) || text.contains { "./".contains($0) } && FileStamp(of: text) != nil)
    }

    init(_ path: String, isApplication: Bool = false, environment: [String: String]) throws(ProgramError) {
        files = try SharedFiles(path, isApplication: isApplication, environment: environment)
        let places = [environment["XDG_RUNTIME_DIR"], environment["TMPDIR"], "/tmp", "/dev/shm"].compactMap(\.self)
        guard let socket = places.lazy.filter({ $0.hasPrefix("/") }).compactMap({ try? PrivateSocket(in: $0) }).first else {
            throw ProgramError("cannot share \(path): no temporary folder is writable; set TMPDIR to one")
        }
        self.socket = socket
    }

    /// The listener's ADDR.
    var address: String { "unix:\(socket.path)" }

    func start(_ loop: Loop) throws(ProgramError) {
        do throws(SystemError) {
            listener = try socket.listen(loop, delegate: self)
        } catch {
            throw ProgramError("cannot share \(files.path): \(error)")
        }
        resume = CallbackTimer(loop) { [unowned self] in listener?.resume() }
    }

    override func accepted(_ listener: Listener, descriptor: consuming OwnedDescriptor) {
        guard let stream = try? Stream(listener.loop, adopting: descriptor) else { return }
        stream.delegate = FolderConnection(self)
        stream.resumeReading()
    }

    override func acceptFailed(_ listener: Listener, error: SystemError) { resume?.schedule(after: .milliseconds(200)) }
}

/// A connection from the agent's own listener, which sends one request at a time and closes idle connections.
private final class FolderConnection: ChannelDelegate {
    private static let pieceBytes: UInt64 = 65_536

    private let server: FolderServer
    private var parser = HeadParser(kind: .request, limits: HeadLimits(bytesMax: 262_144, fieldsMax: 1_000))
    private var head = Head()
    private var input: [UInt8] = []
    private var transfer: (entry: ConfinedFolder.Entry, range: Range<UInt64>)? {
        didSet { server.transferCount += (transfer == nil ? 0 : 1) - (oldValue == nil ? 0 : 1) }
    }

    init(_ server: FolderServer) { self.server = server }

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        guard transfer == nil else { return abort(channel) }
        input += [UInt8](copying: bytes.span)
        let request = input
        do throws(HTTPError) {
            guard try parser.parse(request.span, into: &head) == .complete else { return }
        } catch {
            return refuse(FolderResponse("400 Bad Request"), channel)
        }
        input = []
        parser.reset()
        guard head.method == .get || head.method == .head else {
            return refuse(FolderResponse("405 Method Not Allowed", ["Allow: GET, HEAD"]), channel)
        }
        guard !head.isChunked, head.contentLength ?? 0 == 0, head.length == request.count else {
            return refuse(FolderResponse("400 Bad Request"), channel)
        }
        respond(to: request, channel)
    }

    private func respond(to request: [UInt8], _ channel: Channel) {
        func text(_ range: Range<Int>) -> String { String(decoding: request[range], as: UTF8.self) }
        var headers = Dictionary(head.fields.map { (text($0.name).lowercased(), text($0.value)) }) { "\($0), \($1)" }
        // Only GET has ranges (RFC 9110 section 14.2).
        if head.method != .get { headers["range"] = nil }
        let target = request[head.originTarget]
        let path = target.prefix { $0 != UInt8(ascii: "?") }
        let query = String(decoding: target.dropFirst(path.count).filter { $0 > 0x20 && $0 < 0x7f }, as: UTF8.self)
        let response: FolderResponse =
            server.transferCount < FolderServer.transfersMax
            ? FolderResponse(server.files, path: Array(path), query: query, headers: headers) : .busy
        let bytes = Array(response.head(closes: false).utf8) + (head.method == .get ? response.body : [])
        channel.write(bytes.span)
        if head.method == .get { transfer = response.file }
        channelDrained(channel)
    }

    /// Answers and closes, because the request's body is not read.
    private func refuse(_ response: FolderResponse, _ channel: Channel) {
        let bytes = Array(response.head(closes: true).utf8) + (head.method == .head ? [] : response.body)
        channel.write(bytes.span)
        channel.setRefusesUpload(true)
        channel.close()
    }

    override func channelDrained(_ channel: Channel) {
        while let (entry, range) = transfer, !range.isEmpty, channel.isWritable {
            let piece = entry.read(at: range.lowerBound, count: Int(min(Self.pieceBytes, range.upperBound - range.lowerBound)))
            // The file has shrunk. The client must not take the rest for complete.
            if piece.isEmpty { return abort(channel) }
            // A broken stream drops what it gets and stays writable, so this loop would read the whole file.
            guard (channel as? Stream)?.queue(piece.span) == true else { return abort(channel) }
            transfer = (entry, range.lowerBound + UInt64(piece.count)..<range.upperBound)
        }
        if transfer?.range.isEmpty == true { transfer = nil }
    }

    override func channelEnded(_ channel: Channel) {
        transfer = nil
        channel.close()
    }

    override func channelFailed(_ channel: Channel, error: ChannelError) { transfer = nil }

    private func abort(_ channel: Channel) {
        transfer = nil
        channel.abort()
    }
}
