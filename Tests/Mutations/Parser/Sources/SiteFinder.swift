// Chooses the conditions and statements that get a switch.

import SwiftSyntax

struct Site {
    enum Kind: String {
        case forcedTrue = "true"
        case forcedFalse = "false"
        /// A whole list of conditions fails, even if it has only bindings and patterns.
        case unmet
        case skipped
    }

    let kind: Kind
    let code: Syntax
}

final class SiteFinder: SyntaxVisitor {
    private(set) var sites: [Site] = []
    /// Conditions whose switches are already chosen, as parts of a larger condition.
    private var handled: Set<SyntaxIdentifier> = []

    private static let comparisons: Set = ["==", "!=", "===", "!==", "<", "<=", ">", ">="]
    /// These calls never return, or no test should notice that they are missing.
    private static let ignoredCalls: Set = [
        "assert", "assertionFailure", "precondition", "preconditionFailure", "fatalError", "exit", "reserveCapacity", "debug",
    ]

    override func visit(_ node: AttributeSyntax) -> SyntaxVisitorContinueKind { .skipChildren }

    override func visit(_ node: IfConfigClauseSyntax) -> SyntaxVisitorContinueKind { .skipChildren }

    override func visit(_ node: FunctionCallExprSyntax) -> SyntaxVisitorContinueKind {
        Self.ignoredCalls.contains(node.name) ? .skipChildren : .visitChildren
    }

    override func visit(_ node: ConditionElementListSyntax) -> SyntaxVisitorContinueKind {
        let conditions = node.compactMap { $0.condition.as(ExprSyntax.self) }
        if node.count == 1, let condition = conditions.first {
            force(condition, to: [.forcedTrue, .forcedFalse])
        } else {
            sites.append(Site(kind: .unmet, code: Syntax(node)))
            for condition in conditions { force(condition, to: [.forcedTrue]) }
        }
        return .visitChildren
    }

    override func visit(_ node: WhereClauseSyntax) -> SyntaxVisitorContinueKind { visitCondition(node.condition) }

    override func visit(_ node: TernaryExprSyntax) -> SyntaxVisitorContinueKind { visitCondition(node.condition) }

    override func visit(_ node: PrefixOperatorExprSyntax) -> SyntaxVisitorContinueKind {
        node.operator.text == "!" ? visitCondition(ExprSyntax(node)) : .visitChildren
    }

    override func visit(_ node: InfixOperatorExprSyntax) -> SyntaxVisitorContinueKind {
        let isBoolean = node.symbol == "&&" || node.symbol == "||" || Self.comparisons.contains(node.symbol)
        return isBoolean ? visitCondition(ExprSyntax(node)) : .visitChildren
    }

    override func visit(_ node: CodeBlockItemSyntax) -> SyntaxVisitorContinueKind {
        if let expression = node.expression, canSkip(expression.unwrapped, in: node) {
            sites.append(Site(kind: .skipped, code: Syntax(expression)))
        }
        return .visitChildren
    }

    private func visitCondition(_ condition: ExprSyntax) -> SyntaxVisitorContinueKind {
        force(condition, to: [.forcedTrue, .forcedFalse])
        return .visitChildren
    }

    /// An operand of `&&` is only forced to true, which removes it. Forcing it to false would repeat the switch of the whole.
    /// For `||` it is the other way round.
    private func force(_ condition: ExprSyntax, to kinds: [Site.Kind]) {
        let core = condition.unwrapped
        guard !core.is(BooleanLiteralExprSyntax.self), handled.insert(core.id).inserted else { return }
        var kinds = kinds
        if let operation = core.as(InfixOperatorExprSyntax.self), operation.symbol == "&&" || operation.symbol == "||" {
            let neutral: Site.Kind = operation.symbol == "&&" ? .forcedTrue : .forcedFalse
            kinds.removeAll { $0 == neutral }
            force(operation.leftOperand, to: [neutral])
            force(operation.rightOperand, to: [neutral])
        } else if let negated = core.as(PrefixOperatorExprSyntax.self)?.expression.unwrapped, negated.is(InfixOperatorExprSyntax.self) {
            // Its operands get the switches.
            return force(negated, to: kinds.map { $0 == .forcedTrue ? .forcedFalse : .forcedTrue })
        }
        sites += kinds.map { Site(kind: $0, code: Syntax(condition)) }
    }

    private func canSkip(_ expression: ExprSyntax, in statement: CodeBlockItemSyntax) -> Bool {
        if let call = expression.as(FunctionCallExprSyntax.self) {
            return call.name != "init" && !Self.ignoredCalls.contains(call.name) && !statement.endsItsBody
        }
        guard let operation = expression.as(InfixOperatorExprSyntax.self) else { return false }
        if operation.operator.is(AssignmentExprSyntax.self) { return !statement.mayInitialise(operation.leftOperand) }
        return operation.symbol.hasSuffix("=") && !Self.comparisons.contains(operation.symbol)
    }
}
