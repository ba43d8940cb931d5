// The executable `piko-agent`. Its code is the library `Agent`, which `piko-kubernetes` shares.

internal import PikoAgent

@main
enum AgentEntry {
    static func main() { AgentMain.main() }
}
