// Prints the places in the given Swift files that can take a switch, one on each line.
//
// The columns are the file, the kind, and the byte offsets at which the code and its declaration start and end.

import Foundation
import SwiftOperators
import SwiftParser
import SwiftSyntax

for path in CommandLine.arguments.dropFirst() {
    let parsed = Parser.parse(source: try String(contentsOfFile: path, encoding: .utf8))
    // Folding groups operands by precedence. An unknown operator does no harm.
    let tree = OperatorTable.standardOperators.foldAll(parsed) { _ in }
    let finder = SiteFinder(viewMode: .sourceAccurate)
    finder.walk(tree)
    for site in finder.sites {
        let declaration = site.code.enclosingMember ?? tree
        let offsets = [site.code, declaration].flatMap { [$0.positionAfterSkippingLeadingTrivia, $0.endPositionBeforeTrailingTrivia] }
        print(path, site.kind.rawValue, offsets.map { String($0.utf8Offset) }.joined(separator: "\t"), separator: "\t")
    }
}
