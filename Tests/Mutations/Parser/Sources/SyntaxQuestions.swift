// What the syntax alone says about a piece of code. Where an answer is wrong, the build fails and the check drops that switch.

import SwiftSyntax

extension Syntax {
    var ancestors: some Sequence<Syntax> { sequence(first: self, next: \.parent).dropFirst() }

    /// The member of a type, or the top-level declaration, that holds this code.
    var enclosingMember: Syntax? {
        ancestors.first { $0.is(MemberBlockItemSyntax.self) || $0.parent?.parent?.is(SourceFileSyntax.self) == true }
    }
}

extension ExprSyntax {
    /// Without `try`, `await`, `unsafe` and parentheses.
    var unwrapped: ExprSyntax {
        if let marked = self.as(TryExprSyntax.self) { return marked.expression.unwrapped }
        if let marked = self.as(AwaitExprSyntax.self) { return marked.expression.unwrapped }
        if let marked = self.as(UnsafeExprSyntax.self) { return marked.expression.unwrapped }
        if let elements = self.as(TupleExprSyntax.self)?.elements, elements.count == 1, let only = elements.first {
            return only.expression.unwrapped
        }
        return self
    }
}

extension InfixOperatorExprSyntax {
    var symbol: String { self.operator.trimmedDescription }
}

extension FunctionCallExprSyntax {
    var name: String { calledExpression.lastToken(viewMode: .sourceAccurate)?.text ?? "" }
}

extension CodeBlockItemSyntax {
    var expression: ExprSyntax? { item.as(ExprSyntax.self) ?? item.as(ExpressionStmtSyntax.self)?.expression }

    /// Whether control must not pass this statement, because it is an implicit result or a call that never returns.
    var endsItsBody: Bool {
        guard let list = parent?.as(CodeBlockItemListSyntax.self), list.last?.id == id else { return false }
        var owner = list.parent
        if owner?.is(CodeBlockSyntax.self) == true { owner = owner?.parent }
        guard let owner else { return false }
        switch owner.as(SyntaxEnum.self) {
        case .guardStmt, .accessorBlock: return true
        case .accessorDecl(let accessor): return accessor.accessorSpecifier.text == "get"
        case .functionDecl(let function): return function.signature.returnClause != nil
        case .closureExpr: return list.count == 1
        case .ifExpr(let branch): return branch.elseBody != nil && Self.endsBody(branchOf: owner)
        case .switchCase, .doStmt, .catchClause: return Self.endsBody(branchOf: owner)
        default: return false
        }
    }

    private static func endsBody(branchOf owner: Syntax) -> Bool {
        for ancestor in owner.ancestors {
            if let statement = ancestor.as(CodeBlockItemSyntax.self) { return statement.endsItsBody }
            // `if` and `switch` can be values.
            if [.initializerClause, .returnStmt, .throwStmt, .infixOperatorExpr].contains(ancestor.kind) { return true }
        }
        return false
    }

    /// Whether an assignment to the target may give a property or a local variable its first value.
    func mayInitialise(_ target: ExprSyntax) -> Bool {
        let names = Set(target.tokens(viewMode: .sourceAccurate).map(\.text))
        for ancestor in Syntax(self).ancestors {
            if ancestor.is(InitializerDeclSyntax.self) { return true }
            if ancestor.is(ClosureExprSyntax.self) { return false }
            guard let statements = ancestor.as(CodeBlockItemListSyntax.self) else { continue }
            let bindings = statements.compactMap { $0.item.as(VariableDeclSyntax.self) }.flatMap(\.bindings)
            for binding in bindings where binding.initializer == nil {
                if binding.pattern.tokens(viewMode: .sourceAccurate).contains(where: { names.contains($0.text) }) { return true }
            }
        }
        return false
    }
}
