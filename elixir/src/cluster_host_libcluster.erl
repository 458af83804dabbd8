%% Translates a topology whose strategy is a module for libcluster. The reference is the behaviour of
%% libcluster 3.5.0.
%%
%% libcluster ignores the options that it does not read. So each other option is optional here: cluster-host
%% uses it if it can, and otherwise logs a warning.
-module(cluster_host_libcluster).
-export([translate/3]).

-import(cluster_host_config, [table/2, text/1, is_text/1, invalid/3]).

-define(GOSSIP,     [port, if_addr, multicast_if, multicast_addr, multicast_ttl, broadcast_only, secret]).
-define(KUBERNETES,
        [kubernetes_node_basename, kubernetes_selector, kubernetes_namespace, kubernetes_service_name,
         kubernetes_master, kubernetes_cluster_name, kubernetes_service_account_path, kubernetes_ip_lookup_mode,
         kubernetes_trusted_peer_cert_file, mode]).
%% The modules that are translated, each with its strategy and with the options that decide which nodes it
%% finds.
-define(MODULES,
        #{
          'Elixir.Cluster.Strategy.Gossip' => {gossip, ?GOSSIP},
          'Elixir.Cluster.Strategy.AuthenticatedGossip' => {authenticated_gossip, [max_clock_skew | ?GOSSIP]},
          'Elixir.Cluster.Strategy.Epmd' => {epmd, [hosts]},
          'Elixir.Cluster.Strategy.LocalEpmd' => {local_epmd, []},
          'Elixir.Cluster.Strategy.ErlangHosts' => {erlang_hosts, []},
          'Elixir.Cluster.Strategy.Kubernetes' => {kubernetes, ?KUBERNETES},
          'Elixir.Cluster.Strategy.Kubernetes.DNS' => {kubernetes_dns, [service, application_name]},
          'Elixir.Cluster.Strategy.Kubernetes.DNSSRV' => {kubernetes_dns_srv, [service, namespace, application_name]},
          'Elixir.Cluster.Strategy.DNSPoll' => {dns, [query, node_basename]},
          'Elixir.Cluster.Strategy.Rancher' => {http, [url, headers, select, name_template]},
          'Elixir.LibclusterPostgres.Strategy' =>
              {postgres, [url, password, sslmode, ca_file, client_cert, client_key, channel_name, cluster]}
         }).
%% Names of modules that are more similar differ in about one character.
-define(SIMILARITY_MIN, 0.96).
-define(MISSING_VALUE,  "(null|NULL|None|nil|undefined)").
-define(TOPOLOGY_KEYS,  [strategy, config, seeds, allow, connect, disconnect, list_nodes]).
%% A selector for all objects, because none has this label. cluster-host refuses an empty selector.
-define(ALL_OBJECTS, <<"!cluster-host/never-set">>).


%% Translates the topology at a path, as the application wrote it.
-spec translate(cluster_host_config:path(), term(), map()) -> cluster_host_config:translation().
translate([topologies, Name] = Path, Written, Options) ->
    #{strategy := Module} = Topology = table(Path, Written),
    case ?MODULES of
        #{Module := {Strategy, Required}} ->
            case config(Strategy, table(Path ++ [config], maps:get(config, Topology, [])), Options) of
                {run, Config, Warnings} ->
                    {Own, OwnOptional, OwnWarnings} = optional(Topology, ?TOPOLOGY_KEYS),
                    {Values, Optional, ValueWarnings} = optional(Config, wrong_intervals(Strategy, Config) ++ Required),
                    #{
                      name => name(Name),
                      topology => Own#{strategy := Strategy, config => Values},
                      optional => [ [Key] || Key <- OwnOptional ] ++ [ [config, Key] || Key <- Optional ],
                      warnings => Warnings ++ OwnWarnings ++ ValueWarnings
                     };
                {idle, Warnings} ->
                    #{warnings => Warnings};
                {delegate, Key} ->
                    check_modules(Path ++ [config, Key], Module),
                    delegate(Path, Written, Options);
                {invalid, Key, Text} ->
                    invalid(Path ++ [config, Key], Text, [])
            end;
        _ ->
            check_modules(Path ++ [strategy], Module),
            delegate(Path, Written, Options)
    end.


%% libcluster accepts each term as the name of a topology.
name(Name) ->
    Text = text(Name),
    case matches(Text, "[A-Za-z0-9._-]{1,64}") of
        true ->
            Text;
        false ->
            Valid = re:replace(Text, "[^A-Za-z0-9._-]", "_", [global, {return, binary}]),
            <<(string:slice(Valid, 0, 54))/binary, "-", (integer_to_binary(erlang:phash2(Name)))/binary>>
    end.


%% Returns a table without the optional values that JSON cannot hold, its optional keys, and warnings.
optional(Table, Required) ->
    Keys = maps:keys(maps:without(Required, Table)),
    {Optional, Ignored} = lists:partition(fun(Key) -> is_json(map_get(Key, Table)) end, Keys),
    {maps:without(Ignored, Table), [ text(Key) || Key <- Optional ], ignored(Ignored)}.


is_json(Value) ->
    try cluster_host_config:value([], Value) of
        _ -> true
    catch
        throw:{invalid, _} -> false
    end.


%% libcluster accepts each number as an interval, also one below the minimum of cluster-host. Other values are
%% errors there too.
wrong_intervals(Strategy, Config) ->
    Polls = lists:member(Strategy, [dns, kubernetes, kubernetes_dns, kubernetes_dns_srv]),
    case Polls andalso not is_integer(maps:get(polling_interval, Config, nil)) of
        true -> [polling_interval];
        false -> []
    end.


ignored([]) -> [];
ignored(Keys) -> [["options are ignored: ", lists:join(", ", lists:map(fun cluster_host_config:text/1, Keys))]].


%% libcluster runs the strategy, and cluster-host reads its nodes from a file. See `cluster_host_source`.
delegate(Path, _, #{source_prefix := nil}) ->
    invalid(Path, "needs a directory for its list of nodes, but neither /tmp nor /dev/shm is writable; set TMPDIR", []);
delegate([topologies, Name] = Path, Written, #{source_prefix := Prefix}) ->
    Topology = table(Path, Written),
    check_delegated(Path, Topology),
    Directory = <<Prefix/binary, "-", (name(Name))/binary>>,
    {Own, Optional, Warnings} = optional(Topology, ?TOPOLOGY_KEYS),
    #{
      name => name(Name),
      topology => Own#{strategy := file, config => #{path => cluster_host_source:file(Directory)}},
      optional => [ [Key] || Key <- Optional ],
      warnings => Warnings,
      delegated => Written,
      directory => Directory
     }.


check_delegated(Path, #{connect := Connect}) when Connect =/= nil, not is_tuple(Connect) ->
    invalid(Path ++ [connect], "expected {module, function, arguments}", []);
check_delegated(Path, Topology) ->
    IsSet = fun(Key) -> not lists:member(maps:get(Key, Topology, nil), [nil, false]) end,
    case lists:filter(IsSet, [seeds, allow]) of
        [] ->
            ok;
        [Unsupported | _] ->
            Problem = "does not work with a strategy that libcluster runs; remove it, or use a built-in strategy",
            invalid(Path ++ [Unsupported], Problem, [])
    end.


check_modules(Path, Module) ->
    <<"Elixir.", Name/binary>> = text(Module),
    Similar =
        case is_map_key(Module, ?MODULES) of
            true -> [];
            false -> [ Pair || {Score, _} = Pair <- similarities(Name), Score > ?SIMILARITY_MIN ]
        end,
    case {code:ensure_loaded('Elixir.Cluster.Supervisor'), code:ensure_loaded(Module)} of
        {{module, _}, {module, _}} ->
            ok;
        {_, {error, _}} when Similar =/= [] ->
            invalid(Path, "the module ~ts does not exist; did you mean ~ts?", [Name, element(2, lists:max(Similar))]);
        {{module, _}, _} ->
            Fix = "check its name, or add its package to your dependencies",
            invalid(Path, "needs the module ~ts, which does not exist; ~s", [Name, Fix]);
        _ ->
            Fix = "check it, or add libcluster to your dependencies",
            invalid(Path, "only libcluster can run ~ts with this configuration; ~s", [Name, Fix])
    end.


%% Returns the Jaro similarity of a name to each translated module. Erlang has no function for it before OTP 27.
similarities(Name) ->
    Known = [ Other || <<"Elixir.", Other/binary>> <- lists:map(fun cluster_host_config:text/1, maps:keys(?MODULES)) ],
    case code:ensure_loaded('Elixir.String') of
        {module, String} -> [ {String:jaro_distance(Name, Other), Other} || Other <- Known ];
        {error, _} -> []
    end.


config(Strategy, #{resolver := Resolver}, _)
  when is_function(Resolver),
       Strategy =:= dns orelse Strategy =:= kubernetes_dns orelse Strategy =:= kubernetes_dns_srv ->
    {delegate, resolver};
config(epmd, #{hosts := Hosts} = Config, _) when is_list(Hosts) ->
    {Good, Bad} = lists:partition(fun is_reachable/1, Hosts),
    Format = "host \"~ts\" is ignored: ~ts cannot connect to a node with this name",
    Warnings = [ io_lib:format(Format, [text(Host), node()]) || Host <- Bad ],
    case Good of
        [] -> {idle, Warnings};
        _ -> {run, Config#{hosts := Good}, Warnings}
    end;
config(epmd, Config, _) when map_size(Config) =:= 0 ->
    {idle, []};
config(epmd, Config, _) when not is_map_key(hosts, Config) ->
    {idle, ["hosts is not set, so the topology is idle"]};
config(dns, Config, _) when not is_map_key(query, Config), not is_map_key(node_basename, Config) ->
    idle(query);
config(dns, Config, _) ->
    Binary = fun(IsValid) -> fun(Value) -> is_binary(Value) andalso IsValid(Value) end end,
    run_if([{query, Binary(fun is_domain/1)}, {node_basename, Binary(fun is_name/1)}], Config);
config(kubernetes_dns, Config, _) ->
    run_if([{service, fun is_domain/1}, {application_name, fun is_name/1}], Config);
config(kubernetes_dns_srv, Config, _) ->
    run_if([{service, fun is_domain/1}, {namespace, fun is_domain/1}, {application_name, fun is_name/1}], Config);
config(kubernetes, #{kubernetes_selector := nil}, _) ->
    idle(kubernetes_selector);
config(kubernetes, #{kubernetes_selector := Empty} = Config, Options) when Empty =:= <<>>; Empty =:= "" ->
    config(kubernetes, Config#{kubernetes_selector := ?ALL_OBJECTS}, Options);
config(kubernetes, #{mode := hostname} = Config, _) when not is_map_key(kubernetes_service_name, Config) ->
    idle(kubernetes_service_name);
%% libcluster then requests `/api/v1/namespaces//pods`, and Kubernetes 1.34 answers for all namespaces.
config(kubernetes, #{kubernetes_namespace := Empty} = Config, Options) when Empty =:= <<>>; Empty =:= "" ->
    config(kubernetes, Config#{kubernetes_namespace := <<"*">>}, Options);
config(kubernetes, Config, _) ->
    IsNamespace = fun(Value) -> not is_binary(Value) orelse matches(Value, "[a-z0-9-]+|\\*") end,
    Service =
        case Config of
            #{mode := hostname} -> [{kubernetes_service_name, fun is_domain/1}];
            #{} -> []
        end,
    Checks = [{kubernetes_node_basename, fun is_name/1}, {kubernetes_namespace, IsNamespace} | Service],
    run_if(Checks, domain(os:getenv("CLUSTER_DOMAIN"), Config));
config(http, #{node_basename := Name} = Config, _) ->
    case is_binary(Name) andalso is_name(Name) of
        true ->
            Http = #{
                     url => <<"http://rancher-metadata/latest/self/service">>,
                     headers => #{'Accept' => <<"application/json">>},
                     select => <<"$.containers[*]">>,
                     name_template => <<Name/binary, "@{ips[0]}">>,
                     interval => maps:get(polling_interval, Config, 5000)
                    },
            {run, Http, ignored(maps:keys(maps:without([node_basename, polling_interval], Config)))};
        false ->
            idle(node_basename)
    end;
config(http, _, _) ->
    {invalid, node_basename, "is required"};
config(postgres, Config, Options) ->
    case cluster_host_postgrex:translate(Config, maps:get(start_cookie, Options, erlang:get_cookie())) of
        {run, Postgres, Ignored} -> {run, Postgres, ignored(Ignored)};
        Other -> Other
    end;
config(gossip, #{secret := <<>>} = Config, _) ->
    {run, Gossip, Warnings} = broadcast(Config#{secret := <<"0x">>, secret_is_hex => true}),
    Empty = "secret is empty, so any machine on the network can add nodes, and run code on them unless they use TLS",
    {run, Gossip, [Empty | Warnings]};
config(authenticated_gossip, #{secret := Secret} = Config, _) ->
    broadcast(Config#{secret := cluster_host_config:exact(Secret)});
config(Strategy, Config, _) when Strategy =:= gossip; Strategy =:= authenticated_gossip ->
    broadcast(Config);
config(_, Config, _) ->
    {run, Config, []}.


%% libcluster starts with other values too, which usually come from a variable that is not set, and connects
%% no node.
run_if(Checks, Config) ->
    case [ Key || {Key, IsValid} <- Checks, is_map_key(Key, Config), not IsValid(map_get(Key, Config)) ] of
        [] -> {run, Config, []};
        [Key | _] -> idle(Key)
    end.


idle(Key) ->
    {idle, [[text(Key), " is not set to a valid name, so the topology is idle"]]}.


%% Whether a value can be the first part of the name of a node.
is_name(Value) ->
    matches(Value, "[^@\\s]+").


%% A name of only digits and dots is an IP address.
is_domain(Value) ->
    matches(Value, "[A-Za-z0-9_.-]+") andalso not matches(Value, "[0-9.]+").


%% Erlang connects two nodes only if both have short host names, or both have long ones.
is_reachable(Node) ->
    IsLong = fun(Name) -> cluster_host_connector:is_long(text(Name)) end,
    is_possible(Node) andalso (not is_alive() orelse IsLong(Node) =:= IsLong(node())).


%% The daemon's rule for names (`Host` in cluster-types). It would refuse the whole config for one that breaks it.
-spec is_possible(term()) -> boolean().
is_possible(Node) ->
    Basename = "(?!"
               ?MISSING_VALUE
               "@)[\\pL\\pN_][\\pL\\pN_.+/#-]*@",
    Label = "[_-]*[\\pL\\pN][\\pL\\pN_-]*",
    Port = "0*([0-9]{1,4}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])\\z",
    HostName = ["(?!" ?MISSING_VALUE "(\\.|\\z))(?!", Port, ")(?=.*\\pL|[^.]+\\z)", Label, "(\\.", Label, ")*\\.?"],
    IsAddress = fun([_, Host]) -> element(1, inet:parse_strict_address(unicode:characters_to_list(Host))) =:= ok end,
    matches(Node, [Basename, HostName]) orelse
    (matches(Node, [Basename, "[^@]+"]) andalso IsAddress(string:split(text(Node), "@"))).


%% Whether a value is an atom or a string that matches a pattern completely.
matches(Value, Pattern) ->
    IsString = is_atom(Value) orelse is_text(Value) orelse io_lib:printable_unicode_list(Value),
    IsString andalso Value =/= nil andalso re:run(text(Value), ["\\A(", Pattern, ")\\z"], [unicode]) =/= nomatch.


%% In libcluster, the variable changes only the name of the API server, and not the names of nodes.
domain(Domain, Config) when Domain =:= false; Domain =:= ""; is_map_key(cluster_domain, Config) ->
    Config;
domain(Domain, Config) ->
    Cluster =
        case maps:get(kubernetes_cluster_name, Config, nil) of
            nil -> <<"cluster">>;
            Name -> text(Name)
        end,
    Master = master(maps:get(kubernetes_master, Config, nil), text(Domain)),
    Rest = maps:remove(kubernetes_cluster_name, Config),
    Rest#{cluster_domain => <<Cluster/binary, ".local">>, kubernetes_master => Master}.


%% cluster-host appends no domain to a name that has a port or a dot at its end.
master(Host, Domain) when is_binary(Host) ->
    Name = string:trim(Domain, both, "."),
    case re:run(Host, ":|\\.\\z") =/= nomatch orelse string:find(Host, Name, trailing) of
        true -> Host;
        Name -> <<Host/binary, ".">>;
        _ -> <<Host/binary, ".", Name/binary, ".">>
    end;
master(Other, _) ->
    Other.


%% libcluster always sends to `multicast_addr`, whether that is a group or a broadcast address.
%% `broadcast_only` only decides whether it joins the group, and reads `multicast_if`.
broadcast(Config) ->
    IsOnly = not lists:member(maps:get(broadcast_only, Config, nil), [nil, false]),
    Rest = maps:without([multicast_if, multicast_ttl], Config),
    case is_broadcast(maps:get(multicast_addr, Config, nil)) of
        true ->
            {run, Rest#{broadcast_only => true}, []};
        false when IsOnly ->
            {run, Rest#{broadcast_only := false}, ["broadcast_only is ignored: multicast_addr is a multicast group"]};
        false ->
            {run, Config, []}
    end.


is_broadcast({First, _, _, _}) ->
    First < 224 orelse First > 239;
is_broadcast(Text) ->
    case inet:parse_ipv4_address(binary_to_list(text(Text))) of
        {ok, Address} -> is_broadcast(Address);
        {error, _} -> false
    end.
