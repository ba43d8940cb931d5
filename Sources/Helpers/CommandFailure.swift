// How commands and helpers report to the person or process that started them.

import PikoReactor

/// Why a command could not be done: what is printed before the exit status 1.
package struct CommandFailure: Error, Equatable {
    package var message: String

    package init(_ message: String) { self.message = message }
}

/// What people see.
package enum Output {
    /// Standard output; false when it can't be written.
    package static func print(_ text: String) -> Bool { InheritedOutput.write(descriptor: 1, bytes: text.utf8Span.span) }

    /// Standard error.
    package static func complain(_ text: String) { InheritedOutput.write(descriptor: 2, bytes: text.utf8Span.span) }
}
