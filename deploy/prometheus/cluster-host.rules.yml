# Alert rules for cluster-host. The scrape configuration must use the job name cluster-host, as in docs/operations/monitoring.md.
#
#   promtool check rules cluster-host.rules.yml
#   promtool test rules cluster-host.test.yml
#
# If a target has a label with the name of one of ours, such as `node`, Prometheus renames ours to `exported_node`. So each
# rule handles both names.
# The Prometheus Operator, for example, adds `service` to its targets.
groups:
  - name: cluster-host
    rules:
      # These two have the best that any daemon sees, since one that is cut off sees too little.
      - record: service:cluster_service_instances:max_up
        expr: >-
          max by (cluster, exported_cluster, service) (label_replace(
          cluster_service_instances{job="cluster-host",state="up",exported_state=""}
          or cluster_service_instances{job="cluster-host",exported_state="up"},
          "service", "$1", "exported_service", "(.+)"))

      - record: role:cluster_service_role_holders:max
        expr: >-
          max by (cluster, exported_cluster, service, role) (label_replace(label_replace(
          cluster_service_role_holders{job="cluster-host",role=~"leader|master|primary",exported_role=""}
          or cluster_service_role_holders{job="cluster-host",exported_role=~"leader|master|primary"},
          "service", "$1", "exported_service", "(.+)"), "role", "$1", "exported_role", "(.+)"))

      - alert: ClusterHostDown
        expr: up{job="cluster-host"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "cluster-host at {{ $labels.instance }} does not respond"
          description: >-
            Prometheus cannot scrape it: the process does not run or hangs, or the network is interrupted. Existing
            connections of Erlang nodes are not affected. Check the service (systemctl status cluster-host, kubectl describe
            pod) and its log.

      # Nodes that list the same other machines, such as databases, only have the second hash in common. While members come
      # and go all the time, no two scrapes see the same ones. If those are only services, such as short jobs, the third hash
      # still shows a split.
      # The hashes also differ briefly whenever a node joins or leaves, so the alert waits three minutes.
      - alert: ClusterSplit
        expr: >-
          max by (cluster, exported_cluster, topology, exported_topology) (cluster_topology_members_hash{job="cluster-host"})
          != min by (cluster, exported_cluster, topology, exported_topology) (cluster_topology_members_hash{job="cluster-host"})
          unless max by (cluster, exported_cluster, topology, exported_topology) (cluster_topology_listed_hash{job="cluster-host"})
          == min by (cluster, exported_cluster, topology, exported_topology) (cluster_topology_listed_hash{job="cluster-host"})
          unless (min by (cluster, exported_cluster, topology, exported_topology) (
          changes(cluster_topology_members_hash{job="cluster-host"}[5m])) > 2
          unless (max by (cluster, exported_cluster, topology, exported_topology) (cluster_topology_daemons_hash{job="cluster-host"})
          != min by (cluster, exported_cluster, topology, exported_topology) (cluster_topology_daemons_hash{job="cluster-host"})
          unless min by (cluster, exported_cluster, topology, exported_topology) (
          changes(cluster_topology_daemons_hash{job="cluster-host"}[5m])) > 2))
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "Nodes of cluster {{ or $labels.exported_cluster $labels.cluster }} see different members in topology {{ or $labels.exported_topology $labels.topology }}"
          description: >-
            The cluster is split, or one node lags behind. To see the groups, query count_values by (topology) ("hash",
            cluster_topology_listed_hash). Then run cluster-host members on one node of each group, and cluster-host explain
            NODE for a node that only one group has.

      # A service whose instances have all left has no series. That's normal for a short job, but not for a service that was
      # up for 15 minutes, which may have been a container that crashed.
      - alert: ClusterServiceDown
        expr: >-
          (service:cluster_service_instances:max_up
          unless min by (cluster, exported_cluster, service) (label_replace(
          cluster_service_withheld{job="cluster-host"}, "service", "$1", "exported_service", "(.+)")) == 1
          or max_over_time(count_over_time((service:cluster_service_instances:max_up > 0)[15m:30s])[1h:30s]) >= 30)
          unless service:cluster_service_instances:max_up > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No instance of service {{ $labels.service }} is up in cluster {{ or $labels.exported_cluster $labels.cluster }}"
          description: >-
            cluster-host members --service NAME prints the reason for each instance. If you have removed the
            service, this alert ends after an hour.

      - alert: ClusterRoleVacant
        expr: >-
          role:cluster_service_role_holders:max == 0
          unless on (cluster, exported_cluster, service) service:cluster_service_instances:max_up == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "No instance of service {{ $labels.service }} holds the role {{ $labels.role }} in cluster {{ or $labels.exported_cluster $labels.cluster }}"
          description: >-
            Clients that ask for the role get no endpoint. Find out why the service hasn't failed over, or why the role's
            check fails. cluster-host members --service NAME lists the instances.

      # A sharded service may have one holder during a failover, so that only counts if there weren't several before.
      - alert: ClusterRoleContested
        expr: >-
          role:cluster_service_role_holders:max > 1
          and count_over_time((max_over_time(role:cluster_service_role_holders:max[3h]) == 1)[3h:1m]) >= 10
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} instances of service {{ $labels.service }} hold the role {{ $labels.role }} in cluster {{ or $labels.exported_cluster $labels.cluster }}"
          description: >-
            The role used to have one holder, and clients may now write to each. cluster-host services NAME --tag ROLE lists
            them. If you have added a shard, this alert ends within three hours.

      - alert: ClusterTopologyUnhealthy
        expr: >-
          (cluster_topology_health{job="cluster-host",health=~"degraded|denied|stopped",exported_health=""}
          or cluster_topology_health{job="cluster-host",exported_health=~"degraded|denied|stopped"}) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Topology {{ or $labels.exported_topology $labels.topology }} is {{ or $labels.exported_health $labels.health }} at {{ $labels.instance }}"
          description: >-
            The known members stay, but nodes that join or leave are not detected. cluster-host topologies prints the reason
            and the fix. denied: check credentials and permissions. stopped: the strategy failed too often and does not
            restart.

      # A watch only reports changes, so its last report can be old while all is well.
      - alert: ClusterDiscoveryOutdated
        expr: >-
          time() - cluster_discovery_last_success_timestamp_seconds{job="cluster-host"} > 900
          and on (instance, topology, exported_topology) (
          max_over_time(cluster_topology_health{job="cluster-host",health="running",exported_health=""}[15m])
          or max_over_time(cluster_topology_health{job="cluster-host",exported_health="running"}[15m])) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Topology {{ or $labels.exported_topology $labels.topology }} at {{ $labels.instance }} has found no nodes for over 15 minutes"
          description: >-
            The topology is not healthy, and nodes that joined since then are missing. cluster-host topologies prints the
            reason and the fix. The members are updated automatically afterwards.

      # A daemon of 0.3 doesn't count its held members.
      - alert: ClusterMembersDown
        expr: >-
          (cluster_members{job="cluster-host",state="down",exported_state=""}
          or cluster_members{job="cluster-host",exported_state="down"})
          - (cluster_members_held{job="cluster-host"} or 0 * cluster_members{job="cluster-host"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} members are down at {{ $labels.instance }}"
          description: >-
            A strategy still reports these nodes, but cluster-host cannot connect to them. cluster-host members prints the
            reasons, and cluster-host explain NODE prints each attempt. If only one instance has this alert, check its
            network.

      - alert: ClusterMembersNeverUp
        expr: >-
          (cluster_members{job="cluster-host",state="discovered",exported_state=""}
          or cluster_members{job="cluster-host",exported_state="discovered"})
          - (cluster_members_held{job="cluster-host"} or 0 * cluster_members{job="cluster-host"}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} never connected to {{ $value }} members"
          description: >-
            A strategy reports these nodes, but no connection has succeeded. Common causes are a wrong cookie, name or port,
            and a firewall. cluster-host explain NODE prints each attempt.

      - alert: ClusterMembersMissing
        expr: cluster_topology_members_missing{job="cluster-host"} > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The strategy of topology {{ or $labels.exported_topology $labels.topology }} at {{ $labels.instance }} reports no nodes"
          description: >-
            {{ $value }} members stay for now, in case this is an error of the source. They are removed after prune.hold (five
            minutes by default). If the nodes exist, repair the source before that.

      - alert: ClusterLocalNodeDown
        expr: >-
          cluster_local_node_up{job="cluster-host"} == 0
          unless on (instance, node, exported_node) cluster_local_node_held{job="cluster-host"} == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The local node {{ or $labels.exported_node $labels.node }} at {{ $labels.instance }} is not up"
          description: >-
            cluster-host works, but this node fails its health check, is drained, or is not attached because it has another
            name or cookie. cluster-host status prints the reason.

      # Readiness concerns the daemon's own node, so a hold on one of its services is no excuse.
      - alert: ClusterHostNotReady
        expr: >-
          cluster_ready{job="cluster-host"} == 0
          unless on (instance, node, exported_node) cluster_local_node_held{job="cluster-host"} == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "cluster-host at {{ $labels.instance }} is not ready"
          description: >-
            cluster-host ready prints the reason. If no node is ready, they may wait for each other: cluster-host check warns
            about this.

      - alert: ClusterRestarts
        expr: increase(cluster_restarts_total{job="cluster-host"}[15m]) > 3
        labels:
          severity: warning
        annotations:
          summary: "The {{ or $labels.exported_kind $labels.kind }} {{ or $labels.exported_name $labels.name }} at {{ $labels.instance }} restarts repeatedly"
          description: >-
            It restarted {{ $value | humanize }} times in 15 minutes. The log has the reasons. After max_restarts within
            max_seconds a strategy stops. To start it again, run cluster-host reload.

      - alert: ClusterPluginRejected
        expr: cluster_plugin_files_rejected{job="cluster-host"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} plugin files at {{ $labels.instance }} are rejected ({{ or $labels.exported_reason $labels.reason }})"
          description: >-
            cluster-host plugins prints the reason and the command that fixes it. If the reason is other_owner,
            first find out where the file comes from.

      - alert: ClusterReloadRejected
        expr: cluster_reload_rejected{job="cluster-host"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The configuration at {{ $labels.instance }} is invalid"
          description: >-
            cluster-host runs with the previous configuration, and cannot restart with the current one. cluster-host check
            --config FILE prints the errors with their lines.

      - alert: ClusterServiceConfigError
        expr: cluster_service_errors{job="cluster-host"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A service's table or file has an error at {{ $labels.instance }}"
          description: >-
            The service runs with its last good options, or doesn't run at all. cluster-host status prints the file, the
            line and the fix.

      - alert: ClusterServiceSourceDown
        expr: cluster_service_source_up{job="cluster-host"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The source of services {{ or $labels.exported_source $labels.source }} fails at {{ $labels.instance }}"
          description: >-
            Its last list stands, and the checks go on, but new containers aren't found. cluster-host status prints the
            reason and the fix.

      - alert: ClusterRestartAtRisk
        expr: cluster_restart_at_risk{job="cluster-host"} == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A restart of cluster-host at {{ $labels.instance }} would not give back the same cluster"
          description: >-
            The cluster works now, but the next upgrade or reboot may cause an outage. cluster-host doctor prints the
            reason and the fix.

      - alert: ClusterDatagramsRejected
        expr: >-
          sum by (instance, result, exported_result) (
          rate(cluster_gossip_datagrams_total{job="cluster-host",result=~"unreadable|namesake|not_allowed",exported_result=""}[5m])
          or rate(cluster_gossip_datagrams_total{job="cluster-host",exported_result=~"unreadable|namesake|not_allowed"}[5m])
          or rate(cluster_failure_detector_datagrams_total{job="cluster-host",result="unreadable",exported_result=""}[5m])
          or rate(cluster_failure_detector_datagrams_total{job="cluster-host",exported_result="unreadable"}[5m])
          ) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} drops datagrams ({{ or $labels.exported_result $labels.result }})"
          description: >-
            unreadable: another daemon has another secret or cluster name, or another program sends to this port.
            namesake: two nodes have the same name. not_allowed: multicast_if excludes the sender's machine. To find
            these nodes, run cluster-host doctor on this machine.

      - alert: ClusterHookLagging
        expr: min_over_time(cluster_hook_lag_events{job="cluster-host"}[10m]) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Hook {{ or $labels.exported_hook $labels.hook }} at {{ $labels.instance }} is {{ $value }} events behind"
          description: >-
            The hook was behind for ten minutes: its command or its server is slow, or fails. cluster-host hooks prints the
            last error and the time of the next attempt. Other hooks are not affected.

      - alert: ClusterSubscriberLagging
        expr: min_over_time(cluster_subscriber_lag_events{job="cluster-host"}[10m]) > 8000
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A subscriber of {{ $labels.instance }} is {{ $value }} events behind"
          description: >-
            A client subscribed to the events and does not read them. Once they have expired, it receives the complete member
            list instead. Other clients are not affected.

      - alert: ClusterHookGaveUp
        expr: increase(cluster_hook_given_up_total{job="cluster-host"}[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "Hook {{ or $labels.exported_hook $labels.hook }} at {{ $labels.instance }} did not deliver events"
          description: >-
            The hook gave up after give_up_after. cluster-host hooks prints the last error, and cluster-host events --since
            CURSOR prints the events.

      - alert: ClusterStateNotSaved
        expr: >-
          (cluster_state_health{job="cluster-host",health="failing",exported_health=""}
          or cluster_state_health{job="cluster-host",exported_health="failing"}) == 1
          or on (instance) max by (instance) (cluster_hook_save_failed{job="cluster-host"}) == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "cluster-host at {{ $labels.instance }} cannot write to its state directory"
          description: >-
            The cluster is not affected, but a restart would begin with old data. Check the disk (full, read-only,
            permissions) and the log.
