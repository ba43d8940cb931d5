// Hosts and paths to routes.

import Foundation
import PikoWire
import Testing

@Suite struct RouteTreeTests {
    /// Without a path, the whole host is meant.
    private func match(_ host: String, _ path: String?) -> RouteTree.Match {
        var tree = RouteTree()
        let routes = [("shop.test", ""), ("shop.test", "/api"), ("shop.test", "/api/v2"), ("*.test", ""), ("part.test", "/café")]
        for (index, (host, path)) in routes.enumerated() { tree.add(host: host, path: path, route: index) }
        let (name, bytes) = (Array(host.utf8), Array((path ?? "").utf8))
        return path == nil ? tree.match(wholeHost: name.span) : tree.match(host: name.span, path: bytes.span)
    }

    @Test func hosts() {
        #expect(match("SHOP.Test", "/") == .route(0, pathBytes: 0))
        #expect(match("other.test", "/api") == .route(3, pathBytes: 0))
        #expect(match("part.test", "/") == .otherPath)
        for host in ["test", ".test", "a.b.test", "shop.test.evil", ""] { #expect(match(host, "/") == .otherHost, "\(host)") }
    }

    @Test func aHostWithPathsIsNeverGivenAwayWhole() {
        #expect(match("other.test", nil) == .route(3, pathBytes: 0))
        #expect(match("shop.test", nil) == .otherPath && match("part.test", nil) == .otherPath && match("test", nil) == .otherHost)
    }

    @Test func paths() {
        let table: [(String, Int, Int)] = [
            ("", 0, 0), ("*", 0, 0), ("/apiary", 0, 0), ("/API", 0, 0), ("/x/api", 0, 0), ("/api", 1, 4), ("/api/", 1, 4), ("/api/v", 1, 4),
            ("/api/v2/x", 2, 7), ("/%61pi/v%32", 2, 11), ("/api/a%2Fb", 1, 4), ("/api/a/../b", 1, 4), ("/api//x", 1, 4), ("/a;b", 0, 0),
            ("/.well-known/x", 0, 0), ("/api/100%", 1, 4), ("/api/a/%2e%2e/b", 1, 4), ("/a;b=c%2Fd/api", 0, 0),
            ("/api/v2/;b=c%2Fd", 2, 7), ("//", 0, 0), ("//favicon.ico", 0, 0), ("//static/app.js", 0, 0),
        ]
        for (path, route, bytes) in table { #expect(match("shop.test", path) == .route(route, pathBytes: bytes), "\(path)") }
        #expect(match("part.test", "/caf%C3%A9/x") == .route(4, pathBytes: 10))
    }

    @Test func pathsThatServicesReadDifferently() {
        let paths = [
            "/api/..", "/x/../api", "/api/%2e%2e/x", "/api/%2E./x", "/api%2fv2", "/api\\v2", "/api%5cv2", "//api", "/api//v2", "/./api",
            "/api;v=1", "/api/..;/x", "/api%00", "/api#x", "/api/../api/x", "/api/a%2fb/../../x", "/api/a//../b",
            "/;%2fx/api", "/;\\x/api", "/.;%5cx/api", "/api/;%2fx/v2", "/;%2fx\\api",
            "//x/api", "///x/api", "/\\x/api", "//x\\api", "//x\\y/../api", "/api//x/v2", "//x\\y/api", "/api//x\\y/v2",
            "/%2fx/api", "/%5cx/api", "/.//x/api", "/a/..//x/api", "//x//y/api",
        ]
        for path in paths { #expect(match("shop.test", path) == .ambiguous, "\(path)") }
    }

    @Test func everyShortPathAgreesWithAllReadings() {
        let segments = ["a", "b", "..", "", "%2e%2e", "a%2fb", "a;x"]
        for first in segments {
            for second in segments {
                for third in segments {
                    let path = "\(first)/\(second)/\(third)/b"
                    #expect(RoutePathFuzz.failure(of: Array(path.utf8)) == nil, "\(path)")
                }
            }
        }
    }

    @Test func parametersHideNoSegments() {
        for name in ["", ".", "..", "a", "b", "x", "%2f", "b%2f"] {
            for parameter in [";%2fx", ";\\x", "%3b%2fx", ";%2f.."] {
                for path in ["c", "a", "b/a"].flatMap({ ["\(name)\(parameter)/\($0)", "a/\(name)\(parameter)/\($0)"] }) {
                    #expect(RoutePathFuzz.failure(of: Array(path.utf8)) == nil, "\(path)")
                }
            }
        }
    }

    @Test func corpus() throws {
        let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent().appending(path: "../Corpus/route_path").standardized
        let files = try FileManager.default.contentsOfDirectory(atPath: folder.path)
        #expect(files.count >= 6)
        for file in files {
            #expect(RoutePathFuzz.failure(of: try [UInt8](Data(contentsOf: folder.appending(path: file)))) == nil, "\(file)")
        }
    }
}
