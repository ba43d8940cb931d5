// Lines of text in both directions over a socket, between a process and its helper.

/// Splits what arrives into lines. Its socket keeps it alive until `close` or the end.
package final class LineStream: ChannelDelegate {
    /// Gets each line without its line feed, and nil once at the end. A line that is too long is an end.
    package var received: ([UInt8]?) -> Void = { _ in }
    private let stream: Stream
    private let bytesMax: Int
    /// What has arrived after the last line feed.
    package private(set) var pending: [UInt8] = []
    private var isOpen = true

    package init(_ loop: Loop, adopting descriptor: consuming OwnedDescriptor, bytesMax: Int) throws(SystemError) {
        stream = try Stream(loop, adopting: descriptor)
        self.bytesMax = bytesMax
        super.init()
        stream.delegate = self
        stream.resumeReading()
    }

    package func send(_ line: [UInt8]) {
        let bytes = line + [0x0A]
        if isOpen { stream.write(bytes.span) }
    }

    /// Nothing more is received.
    package func close() {
        isOpen = false
        received = { _ in }
        stream.closeNow()
    }

    package override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        for index in bytes.indices where isOpen {
            if bytes[index] == 0x0A {
                let line = pending
                pending = []
                received(line)
            } else {
                pending.append(bytes[index])
                if pending.count > bytesMax { end() }
            }
        }
    }

    package override func channelEnded(_ channel: Channel) { end() }

    package override func channelFailed(_ channel: Channel, error: ChannelError) { end() }

    private func end() {
        let told = received
        close()
        told(nil)
    }
}
