// Whether an installed unit is the share that a repeated `piko service install` asks for.

import Testing

@testable import PikoAgent

@Suite struct ShareUnitTests {
    private static let former = "ExecStart=:/usr/bin/piko http web 3000\nExecReload=/bin/sh -c \"kill -HUP ${MAINPID}\"\n"

    @Test(arguments: [("3000", true), ("3001", false)])
    func unitOfAnEarlierReleaseIsTheSameShare(port: String, isSame: Bool) {
        let unit = """
            ExecStart=:/usr/bin/piko http web \(port)
            ExecReload=/usr/bin/piko agent reload ${MAINPID}
            ExecStop=-/usr/bin/piko agent stop ${MAINPID}
            """
        #expect(ShareUnit.isSameShare(Self.former, unit) == isSame)
    }
}
