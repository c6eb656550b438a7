# shellcheck shell=bash
# Groups with different names, or in different namespaces, never mix.

mutation "another cluster is not refused" exchange/mod.rs \
    'if hello.cluster != self.params.cluster {' 'if hello.cluster.is_empty() {' exchange::refusals
mutation "two namespaces merge their maps" exchange/mod.rs \
    'self.params.is_other_namespace(theirs)' 'self.params.is_other_namespace(theirs) && false' scenarios::namespaces
