"""Groups with different names, or in different namespaces, never mix."""

from ..rule import Rule

RULES = [
    Rule("another cluster is not refused", "exchange/mod.rs",
         "if hello.cluster != self.params.cluster {", "if hello.cluster.is_empty() {", "exchange::refusals"),
    Rule("two namespaces merge their maps", "exchange/mod.rs",
         "self.params.is_other_namespace(theirs)", "self.params.is_other_namespace(theirs) && false", "scenarios::namespaces"),
]
