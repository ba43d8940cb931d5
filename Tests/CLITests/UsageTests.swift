// The totals of tenants: their sum over nodes, and CSV.

import PikoDocuments
import PikoJSON
import PikoTelemetry
import Testing

@testable import PikoCLI

@Suite struct UsageTests {
    private func json(_ text: String) throws -> JSONValue { try JSONValue.parse(Array(text.utf8).span) }

    @Test func addsUpTheNodes() throws {
        let answers = [
            try json(#"[{"tenant":"b","requests":2,"bytes_in":5,"tunnel_seconds":60},{"tenant":"a","requests":1}]"#),
            try json(#"[{"tenant":"b","requests":3,"bytes_in":7,"errors":1}]"#), try json("[]"),
        ]
        let sum = TenantFigures.sum(answers.flatMap { $0.array ?? [] }.map { TenantFigures($0) }).json
        #expect(
            StatusCSV.write(sum)
                == "tenant,requests,errors,refused,connections,bytes_in,bytes_out,tunnel_seconds,no_agent\r\na,1,0,0,0,0,0,0,0\r\nb,5,1,0,0,12,0,60,0\r\n"
        )
    }

    /// What a spreadsheet would run, or split, stays one text.
    @Test(arguments: [
        ("plain", "plain"), ("a,b", "\"a,b\""), ("say \\\"x\\\"", "\"say \"\"x\"\"\""), ("=1+1", "'=1+1"), ("@x", "'@x"), ("-x", "'-x"),
        ("+a,b", "\"'+a,b\""), ("a\\nb", "\"a\nb\""), ("", ""),
    ])
    func quotesCells(_ text: String, _ cell: String) throws {
        #expect(StatusCSV.write(try json("[{\"n\":\"\(text)\"}]")) == "n\r\n\(cell)\r\n")
    }

    @Test func writesOtherAnswersToo() throws {
        #expect(StatusCSV.write(try json(#"{"a":1,"b":[1,2],"c":{"d":1}}"#)) == "name,value\r\na,1\r\nb.0,1\r\nb.1,2\r\nc.d,1\r\n")
        #expect(StatusCSV.write(try json(#"[{"a":1},{"a":2,"tenant":"t"}]"#)) == "a,tenant\r\n1,\r\n2,t\r\n")
        #expect(StatusCSV.write(try json("[]")) == "")
        #expect(StatusCSV.write(try json("true")) == "true\r\n")
    }
}
