# promtool test rules cluster-host.test.yml
rule_files:
  - cluster-host.rules.yml
evaluation_interval: 1m

tests:
  # An instance that does not respond after the third minute.
  - interval: 1m
    input_series:
      - series: 'up{job="cluster-host",instance="a"}'
        values: "1x20"
      - series: 'up{job="cluster-host",instance="b"}'
        values: "1 1 1 0x20"
      - series: 'up{job="other",instance="c"}'
        values: "0x20"
    alert_rule_test:
      - eval_time: 4m
        alertname: ClusterHostDown
        exp_alerts: []
      - eval_time: 6m
        alertname: ClusterHostDown
        exp_alerts:
          - exp_labels: { severity: critical, job: cluster-host, instance: b }
            exp_annotations:
              summary: "cluster-host at b does not respond"
              description: >-
                Prometheus cannot scrape it: the process does not run or hangs, or the network is interrupted. Existing
                connections of Erlang nodes are not affected. Check the service (systemctl status cluster-host, kubectl describe
                pod) and its log.

  # Members that differ for a short time, as when nodes join; permanently in another topology; and in another cluster.
  - interval: 1m
    input_series:
      - series: 'cluster_topology_members_hash{job="cluster-host",instance="a",cluster="shop",topology="office"}'
        values: "7 7 8x20"
      - series: 'cluster_topology_members_hash{job="cluster-host",instance="b",cluster="shop",topology="office"}'
        values: "7 7 7 8x20"
      - series: 'cluster_topology_members_hash{job="cluster-host",instance="a",cluster="shop",topology="home"}'
        values: "281474976710655x20"
      - series: 'cluster_topology_members_hash{job="cluster-host",instance="b",cluster="shop",topology="home"}'
        values: "281474976710654x20"
      - series: 'cluster_topology_members_hash{job="cluster-host",instance="c",cluster="bank",topology="office"}'
        values: "9x20"
    promql_expr_test:
      - expr: ALERTS{alertname="ClusterSplit",alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertname="ClusterSplit",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="ClusterSplit",alertstate="firing",cluster="shop",topology="home",severity="critical"}'
            value: 1

  # A topology that is denied, a healthy one, and one that was degraded for two minutes.
  - interval: 1m
    input_series:
      - series: 'cluster_topology_health{job="cluster-host",instance="a",topology="k8s",health="denied"}'
        values: "1x40"
      - series: 'cluster_topology_health{job="cluster-host",instance="a",topology="k8s",health="running"}'
        values: "0x40"
      - series: 'cluster_topology_health{job="cluster-host",instance="a",topology="office",health="running"}'
        values: "1x40"
      - series: 'cluster_topology_health{job="cluster-host",instance="a",topology="office",health="degraded"}'
        values: "0 0 1 1 0x36"
      - series: 'cluster_discovery_last_success_timestamp_seconds{job="cluster-host",instance="a",topology="k8s"}'
        values: "0x40"
      - series: 'cluster_discovery_last_success_timestamp_seconds{job="cluster-host",instance="a",topology="office"}'
        values: "0x40"
    promql_expr_test:
      - expr: ALERTS{alertname="ClusterTopologyUnhealthy",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="ClusterTopologyUnhealthy",alertstate="firing",job="cluster-host",instance="a",topology="k8s",health="denied",severity="warning"}'
            value: 1
      - expr: ALERTS{alertname="ClusterDiscoveryOutdated",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
      # The other topology is healthy, and its source has not changed.
      - expr: ALERTS{alertname="ClusterDiscoveryOutdated",alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="ClusterDiscoveryOutdated",alertstate="firing",job="cluster-host",instance="a",topology="k8s",severity="critical"}'
            value: 1

  # Alerts for members, the daemon, restarts, files and hooks.
  - interval: 1m
    input_series:
      - series: 'cluster_members{job="cluster-host",instance="a",state="down"}'
        values: "0 0 2x30"
      - series: 'cluster_members{job="cluster-host",instance="a",state="discovered"}'
        values: "1x30"
      - series: 'cluster_members{job="cluster-host",instance="a",state="up"}'
        values: "3x30"
      - series: 'cluster_topology_members_missing{job="cluster-host",instance="a",topology="office"}'
        values: "0x10 3x20"
      - series: 'cluster_local_node_up{job="cluster-host",instance="a",node="web@a"}'
        values: "1x10 0x20"
      - series: 'cluster_ready{job="cluster-host",instance="a"}'
        values: "0x30"
      - series: 'cluster_restarts_total{job="cluster-host",instance="a",kind="strategy",name="office"}'
        values: "0+1x30"
      - series: 'cluster_restarts_total{job="cluster-host",instance="a",kind="connector",name="tcp"}'
        values: "1x30"
      - series: 'cluster_plugin_files_rejected{job="cluster-host",instance="a",reason="damaged"}'
        values: "1x30"
      - series: 'cluster_service_errors{job="cluster-host",instance="a"}'
        values: "0x10 2x20"
      - series: 'cluster_restart_at_risk{job="cluster-host",instance="a"}'
        values: "0x10 1x20"
      - series: 'cluster_reload_rejected{job="cluster-host",instance="a"}'
        values: "0x10 1x20"
      - series: 'cluster_gossip_datagrams_total{job="cluster-host",instance="a",topology="office",result="unreadable"}'
        values: "0+12x30"
      - series: 'cluster_gossip_datagrams_total{job="cluster-host",instance="a",topology="office",result="accepted"}'
        values: "0+12x30"
      - series: 'cluster_hook_lag_events{job="cluster-host",instance="a",hook="pager"}'
        values: "0x10 7+1x20"
      - series: 'cluster_hook_lag_events{job="cluster-host",instance="a",hook="busy"}'
        values: "7 0 7 0 7 0 7 0 7 0 7 0 7 0 7 0 7 0 7 0 7 0 7 0 7 0 7 0 7 0"
      - series: 'cluster_hook_given_up_total{job="cluster-host",instance="a",hook="pager"}'
        values: "0x15 1x15"
      - series: 'cluster_hook_save_failed{job="cluster-host",instance="a",hook="pager"}'
        values: "0x30"
      - series: 'cluster_subscriber_lag_events{job="cluster-host",instance="a"}'
        values: "0x10 9000x20"
      - series: 'cluster_state_health{job="cluster-host",instance="a",health="failing"}'
        values: "0x10 1x20"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="ClusterPluginRejected"}'
            value: 1
          - labels: '{alertname="ClusterRestarts"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - labels: '{alertname="ClusterMembersDown"}'
            value: 1
          - labels: '{alertname="ClusterMembersNeverUp"}'
            value: 1
          - labels: '{alertname="ClusterMembersMissing"}'
            value: 1
          - labels: '{alertname="ClusterLocalNodeDown"}'
            value: 1
          - labels: '{alertname="ClusterHostNotReady"}'
            value: 1
          - labels: '{alertname="ClusterRestarts"}'
            value: 1
          - labels: '{alertname="ClusterPluginRejected"}'
            value: 1
          - labels: '{alertname="ClusterReloadRejected"}'
            value: 1
          - labels: '{alertname="ClusterServiceConfigError"}'
            value: 1
          - labels: '{alertname="ClusterRestartAtRisk"}'
            value: 1
          - labels: '{alertname="ClusterDatagramsRejected"}'
            value: 1
          - labels: '{alertname="ClusterHookLagging"}'
            value: 1
          - labels: '{alertname="ClusterSubscriberLagging"}'
            value: 1
          - labels: '{alertname="ClusterHookGaveUp"}'
            value: 1
          - labels: '{alertname="ClusterStateNotSaved"}'
            value: 1

  # a has a held service and a failed one. Only b's own node is held.
  - interval: 1m
    input_series:
      - { series: 'cluster_local_node_up{job="cluster-host",instance="a",node="cluster-host@a"}', values: "1x20" }
      - { series: 'cluster_local_node_held{job="cluster-host",instance="a",node="cluster-host@a"}', values: "0x20" }
      - { series: 'cluster_local_node_up{job="cluster-host",instance="a",node="web@a"}', values: "0x20" }
      - { series: 'cluster_local_node_held{job="cluster-host",instance="a",node="web@a"}', values: "1x20" }
      - { series: 'cluster_local_node_up{job="cluster-host",instance="a",node="mail@a"}', values: "0x20" }
      - { series: 'cluster_local_node_held{job="cluster-host",instance="a",node="mail@a"}', values: "0x20" }
      - { series: 'cluster_ready{job="cluster-host",instance="a",node="cluster-host@a"}', values: "0x20" }
      - { series: 'cluster_local_node_up{job="cluster-host",instance="b",node="shop@b"}', values: "0x20" }
      - { series: 'cluster_local_node_held{job="cluster-host",instance="b",node="shop@b"}', values: "1x20" }
      - { series: 'cluster_local_node_up{job="cluster-host",instance="b",node="web@b"}', values: "1x20" }
      - { series: 'cluster_local_node_held{job="cluster-host",instance="b",node="web@b"}', values: "0x20" }
      - { series: 'cluster_ready{job="cluster-host",instance="b",node="shop@b"}', values: "0x20" }
    alert_rule_test:
      - eval_time: 15m
        alertname: ClusterLocalNodeDown
        exp_alerts:
          - exp_labels: { severity: critical, job: cluster-host, instance: a, node: mail@a }
            exp_annotations:
              summary: "The local node mail@a at a is not up"
              description: >-
                cluster-host works, but this node fails its health check, is drained, or is not attached because it has another
                name or cookie. cluster-host status prints the reason.
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="ClusterHostNotReady",alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{instance="a"}', value: 1 }

  # A service that fails, one whose instances leave, one that only an isolated daemon has lost, a job that runs for ten
  # minutes at a time, and a held service that hasn't started.
  - interval: 1m
    input_series:
      - series: 'cluster_service_instances{job="cluster-host",instance="a",cluster="shop",service="billing",state="up"}'
        values: "4 4 0x100"
      - series: 'cluster_service_instances{job="cluster-host",instance="a",cluster="shop",service="mail",state="up"}'
        values: "2x20 stale"
      - series: 'cluster_service_instances{job="cluster-host",instance="a",cluster="shop",service="job",state="up"}'
        values: "0 1x10 stale _ 1x10 stale _ 1x10 stale"
      - series: 'cluster_service_instances{job="cluster-host",instance="a",cluster="shop",service="new",state="up"}'
        values: "0x100"
      - series: 'cluster_service_withheld{job="cluster-host",instance="a",cluster="shop",service="new"}'
        values: "1x100"
      - series: 'cluster_service_instances{job="cluster-host",instance="a",cluster="shop",service="web",state="up"}'
        values: "9x100"
      - series: 'cluster_service_instances{job="cluster-host",instance="b",cluster="shop",service="web",state="up"}'
        values: "9 9 0x100"
    promql_expr_test:
      - expr: count by (service) (last_over_time(ALERTS{alertname="ClusterServiceDown",alertstate="firing"}[2h]))
        eval_time: 90m
        exp_samples:
          - { labels: '{service="billing"}', value: 1 }
          - { labels: '{service="mail"}', value: 1 }
      - expr: count by (service) (ALERTS{alertname="ClusterServiceDown",alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - { labels: '{service="billing"}', value: 1 }

  # Failovers with one holder and with two shards, a lasting vacancy, a split brain, and a role that may well be empty.
  - interval: 1m
    input_series:
      - series: 'cluster_service_role_holders{job="cluster-host",instance="a",cluster="shop",service="calm",role="primary"}'
        values: "1x30 0 1x30"
      - series: 'cluster_service_role_holders{job="cluster-host",instance="a",cluster="shop",service="calm",role="replica"}'
        values: "0x60"
      - series: 'cluster_service_role_holders{job="cluster-host",instance="a",cluster="shop",service="shards",role="master"}'
        values: "2x30 1 1 2x30"
      - series: 'cluster_service_role_holders{job="cluster-host",instance="a",cluster="shop",service="none",role="leader"}'
        values: "1x30 0x30"
      - series: 'cluster_service_role_holders{job="cluster-host",instance="a",cluster="shop",service="two",role="db",exported_role="primary"}'
        values: "1x12 2x50"
      - series: 'cluster_service_role_holders{job="cluster-host",instance="a",cluster="shop",service="starting",role="master"}'
        values: "1x5 3x55"
    promql_expr_test:
      - expr: count by (alertname, service, role) (last_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="ClusterRoleVacant",service="none",role="leader"}', value: 1 }
          - { labels: '{alertname="ClusterRoleContested",service="two",role="primary"}', value: 1 }
      - expr: count(ALERTS{alertname="ClusterRoleContested",alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - { labels: "{}", value: 1 }

  # Jobs come and go between any two scrapes. In the other clusters, one daemon no longer hears of them, or both sides of a split have their own.
  - interval: 1m
    input_series:
      - series: 'cluster_topology_members_hash{job="cluster-host",instance="a",cluster="busy",topology="lan"}'
        values: "7 7 100+1x20"
      - series: 'cluster_topology_members_hash{job="cluster-host",instance="b",cluster="busy",topology="lan"}'
        values: "7 7 200+1x20"
      - series: 'cluster_topology_members_hash{job="cluster-host",instance="c",cluster="split",topology="lan"}'
        values: "7 7 100+1x20"
      - series: 'cluster_topology_members_hash{job="cluster-host",instance="d",cluster="split",topology="lan"}'
        values: "7 7 8x20"
      - series: 'cluster_topology_members_hash{job="cluster-host",instance="e",cluster="both",topology="lan"}'
        values: "7 7 100+1x20"
      - series: 'cluster_topology_members_hash{job="cluster-host",instance="f",cluster="both",topology="lan"}'
        values: "7 7 200+1x20"
      - series: 'cluster_topology_daemons_hash{job="cluster-host",instance="e",cluster="both",topology="lan"}'
        values: "3 3 4x20"
      - series: 'cluster_topology_daemons_hash{job="cluster-host",instance="f",cluster="both",topology="lan"}'
        values: "3 3 5x20"
    promql_expr_test:
      - expr: count by (cluster) (last_over_time(ALERTS{alertname="ClusterSplit",alertstate="firing"}[5m]))
        eval_time: 20m
        exp_samples:
          - { labels: '{cluster="split"}', value: 1 }
          - { labels: '{cluster="both"}', value: 1 }
      - expr: count by (cluster) (last_over_time(ALERTS{alertname="ClusterSplit",alertstate="firing",cluster="busy"}[1h]))
        eval_time: 20m
        exp_samples: []

  # The target has the labels `node` and `state`. One of two services that are down is held.
  - interval: 1m
    input_series:
      - series: 'cluster_local_node_up{job="cluster-host",instance="a",node="m1",exported_node="web@a"}'
        values: "0x10"
      - series: 'cluster_local_node_held{job="cluster-host",instance="a",node="m1",exported_node="web@a"}'
        values: "1x10"
      - series: 'cluster_local_node_up{job="cluster-host",instance="a",node="m1",exported_node="api@a"}'
        values: "0x10"
      - series: 'cluster_members{job="cluster-host",instance="a",state="on",exported_state="down"}'
        values: "2x10"
      - series: 'cluster_members_held{job="cluster-host",instance="a",state="on",exported_state="down"}'
        values: "1x10"
      - series: 'cluster_members{job="cluster-host",instance="b",state="discovered"}'
        values: "1x20"
      - series: 'cluster_members_held{job="cluster-host",instance="b",state="discovered"}'
        values: "1x20"
    promql_expr_test:
      - expr: count by (alertname, exported_node) (last_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="ClusterLocalNodeDown",exported_node="api@a"}', value: 1 }
          - { labels: '{alertname="ClusterMembersDown"}', value: 1 }

  # A watch that has had nothing to report for an hour, and then fails.
  - interval: 1m
    input_series:
      - series: 'cluster_topology_health{job="cluster-host",instance="a",topology="k8s",health="running"}'
        values: "1x60 0x30"
      - series: 'cluster_discovery_last_success_timestamp_seconds{job="cluster-host",instance="a",topology="k8s"}'
        values: "0x90"
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClusterDiscoveryOutdated",alertstate="firing"})
        eval_time: 74m
        exp_samples: []
      - expr: count(ALERTS{alertname="ClusterDiscoveryOutdated",alertstate="firing"})
        eval_time: 78m
        exp_samples:
          - { labels: "{}", value: 1 }

  # Targets with their own `cluster` and `service`. Two healthy clusters share them, and one service fails.
  - interval: 1m
    input_series:
      - series: 'cluster_topology_members_hash{job="cluster-host",instance="a",cluster="eu",exported_cluster="shop",topology="lan"}'
        values: "7x10"
      - series: 'cluster_topology_members_hash{job="cluster-host",instance="b",cluster="eu",exported_cluster="bank",topology="lan"}'
        values: "8x10"
      - series: 'cluster_service_instances{job="cluster-host",instance="a",cluster="eu",exported_cluster="shop",service="metrics",exported_service="web",state="up"}'
        values: "2 2 0x10"
      - series: 'cluster_service_instances{job="cluster-host",instance="a",cluster="eu",exported_cluster="shop",service="metrics",exported_service="api",state="up"}'
        values: "2x10"
      - series: 'cluster_service_instances{job="cluster-host",instance="b",cluster="eu",exported_cluster="bank",service="metrics",exported_service="web",state="up"}'
        values: "2x10"
    alert_rule_test:
      - eval_time: 10m
        alertname: ClusterSplit
        exp_alerts: []
      - eval_time: 10m
        alertname: ClusterServiceDown
        exp_alerts:
          - exp_labels: { severity: critical, cluster: eu, exported_cluster: shop, service: web }
            exp_annotations:
              summary: "No instance of service web is up in cluster shop"
              description: >-
                cluster-host members --service NAME prints the reason for each instance. If you have removed the
                service, this alert ends after an hour.

  # Docker restarts on one machine, and stays down on another.
  - interval: 1m
    input_series:
      - series: 'cluster_service_source_up{job="cluster-host",instance="a",source="containers"}'
        values: "1 0 0 1x20"
      - series: 'cluster_service_source_up{job="cluster-host",instance="b",source="containers"}'
        values: "1 0x20"
    promql_expr_test:
      - expr: count by (instance) (last_over_time(ALERTS{alertname="ClusterServiceSourceDown",alertstate="firing"}[20m]))
        eval_time: 10m
        exp_samples:
          - labels: '{instance="b"}'
            value: 1
