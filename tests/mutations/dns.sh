# shellcheck shell=bash
# The rules of src/peer/dns that tests/scripts/mutations.sh breaks.

mutation "a DNS reply with another id is believed" src/peer/dns/message.rs \
    'id != self.id ||' 'id != id ||' --lib dns::
mutation "one nameserver's denial outweighs another's failure" src/peer/dns/resolver.rs \
    'Ok(()) if self.should_know_name(server) =>' 'Ok(()) if server == server =>' --test node_tests resolver::a_failure
mutation "one nameserver's failure outweighs the first one's denial" src/peer/dns/resolver.rs \
    'return server == 0;' 'return false;' --test node_tests resolver::a_failing_second
mutation "a dead nameserver is waited for every time" src/peer/dns/nameserver_set.rs \
    ' && !seems_dead(questions, name, server)' '' --test node_tests resolver::a_dead_nameserver
mutation "a lost query is not resent" src/peer/dns/nameservers.rs \
    'self.send_unanswered(socket, Edns::Offered)?;' '' --test node_tests resolver::a_nameserver_that_has_lost
mutation "an unconfirmed denial does not make a pod wait" src/core/gossip/membership/discovery.rs \
    'resolution == Resolution::Unconfirmed' 'false' --test core_tests unconfirmed_denial
mutation "the system's addresses outweigh a nameserver's" src/peer/dns/resolver.rs \
    'if from_nameservers.as_ref()' 'if from_system.is_empty() && from_nameservers.as_ref()' --test node_tests resolver::a_nameservers_addresses
mutation "a slow system resolver never gets its time" src/peer/dns/resolver.rs \
    'return self.system.resolve(SYSTEM_TIMEOUT);' '' --test node_tests resolver::a_name_that_only
mutation "a late reply over UDP is not awaited" src/peer/dns/nameservers.rs \
    'udp_deadline = Instant::now() + timeout;' 'udp_deadline = Instant::now();' --test node_tests resolver::a_slow_answer
mutation "a reply over TCP gets only a second" src/peer/dns/nameservers.rs \
    'let deadline = Instant::now() + timeout;' 'let deadline = Instant::now() + TCP_CONNECT_TIMEOUT;' \
    --test node_tests resolver::a_slow_answer
