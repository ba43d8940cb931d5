// When the agent suggests --host-header rewrite.

import Testing

@testable import PikoAgent

@Suite struct HostAdviceTests {
    /// Each step is a kind of request and its status. "!" marks the advice.
    @Test(arguments: [
        "page 400 !,page 400", "page 302,page 403 !", "page 421 !", "page 200,page 403,page 400", "page 401,page 404,page 500",
        "hook 400,hook 403 !", "hook 421 !", "hook 200,hook 403",
        "page 200,script 200,form 403 !,form 403", "page 200,form 400", "form 200,form 403", "script 101,form 403",
        "page 200,hook 421 !,hook 421", "form 200,page 421 !,form 403", "page 403 !,page 421",
    ])
    func advises(_ steps: String) {
        var advice = HostAdvice()
        for step in steps.split(separator: ",").map({ $0.split(separator: " ") }) {
            let isDue = advice.isDue(
                status: Int(step[1]) ?? 0, isGet: ["page", "script"].contains(step[0]), isSameOrigin: ["form", "script"].contains(step[0]))
            #expect(isDue == (step.count == 3), "\(step)")
        }
    }
}
