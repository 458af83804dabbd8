%% Translates the options of dns_cluster 0.3 to a topology with the strategy `dns`.
-module(cluster_host_dns_cluster).
-export([take_topologies/1]).


%% Returns the topology, unless there is no query, and the other options. `log` has no effect: each connection
%% is logged. `prune` is the option of libcluster's `DNSPoll`.
-spec take_topologies(map()) -> {[{dns_cluster, map()}], map()}.
take_topologies(#{resolver := _}) ->
    Problem = "is not supported; remove it, or use the strategy \"dns\" with `nameservers`",
    cluster_host_config:invalid([resolver], Problem, []);
take_topologies(#{query := Query} = Options) ->
    Topology = #{
                 strategy => dns,
                 %% dns_cluster never disconnects a node.
                 disconnect => never,
                 config => #{
                             query => queries(Query),
                             resource_types => maps:get(resource_types, Options, nil),
                             polling_interval => maps:get(interval, Options, nil),
                             prune => maps:get(prune, Options, nil)
                            },
                 opts => #{deadline => deadline(maps:get(connect_timeout, Options, nil))}
                },
    Rest = maps:without([query, resource_types, interval, connect_timeout, log, prune], Options),
    case queries(Query) of
        [] -> {[], Rest};
        _ -> {[{dns_cluster, Topology}], Rest}
    end.


deadline(infinity) -> nil;
deadline(Timeout) -> Timeout.


queries(Nothing) when Nothing =:= ignore; Nothing =:= nil; Nothing =:= <<>>; Nothing =:= [] ->
    [];
queries(Name) when is_binary(Name) ->
    [Name];
queries({Basename, Name}) when is_binary(Basename), is_binary(Name) ->
    [<<Basename/binary, "@", Name/binary>>];
queries([First | Rest]) ->
    queries(First) ++ queries(Rest);
queries(_) ->
    cluster_host_config:invalid([query], "expected a string, {basename, string}, a list of these, or :ignore", []).
