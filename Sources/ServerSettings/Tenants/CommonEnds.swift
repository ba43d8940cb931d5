// Of thousands of tenants, usually one changes. Comparing two lists then needs no table of all of them.

extension Array {
    /// What is left of two lists without the elements that match at their starts and at their ends.
    @inlinable public static func withoutCommonEnds<Other>(_ old: [Element], _ new: [Other], by matches: (Element, Other) -> Bool)
        -> (old: ArraySlice<Element>, new: ArraySlice<Other>)
    {
        let count = Swift.min(old.count, new.count)
        var start = 0
        while start < count, matches(old[start], new[start]) { start += 1 }
        var end = 0
        while start + end < count, matches(old[old.count - 1 - end], new[new.count - 1 - end]) { end += 1 }
        return (old[start..<old.count - end], new[start..<new.count - end])
    }
}
