%% Translates the options of an application to the configuration of cluster-host.
%%
%% Options that cannot be translated throw `{invalid, Text}`. cluster-host finds all other errors.
-module(cluster_host_config).
-export([options/1, program/1, dynamic_program/0, start_message/1, functions/1, warnings/1, delegated/1]).
-export([has_source/1, in_use/1, sources/1, check_functions_exist/1, check_readiness/1]).
-export([instance_options/0, uses_cookie/1, is_alone/1, needs_outage_rule/1, announces_readiness/1]).
-export([is_guarded/1, attribute_keys/1, table/2, value/2, exact/1, text/1, is_text/1, invalid/3]).
-export_type([functions/0, path/0, translation/0]).

-include_lib("kernel/include/file.hrl").

%% A topology that libcluster runs also has a `source`, which decides whether a node may be connected.
-type functions() :: #{
                       connect | list_nodes => {module(), atom(), list()},
                       disconnect => {module(), atom(), list()} | never,
                       source => cluster_host_source:source()
                      }.
%% Keys that lead to an option.
-type path() :: [term()].
%% What becomes of one topology. Without `topology` and `delegated`, it is idle.
-type translation() :: #{
                         %% The topology for cluster-host, its name there, and its options that are left out if they cause an
                         %% error.
                         topology => map(),
                         name => binary(),
                         optional => [path()],
                         %% The topology for the supervisor of libcluster, and the directory in which its source lists the nodes.
                         delegated => term(),
                         directory => binary(),
                         warnings => [unicode:chardata()]
                        }.

%% Versions of the protocol on standard input and output that this package supports.
-define(PROTOCOLS, [1]).
%% Functions that connect nodes. The name of the node is added to the arguments of the first two.
-define(FUNCTIONS,
        #{
          connect => {net_kernel, connect_node, []},
          disconnect => {erlang, disconnect_node, []},
          list_nodes => {erlang, nodes, [connected]}
         }).
%% The functions in libcluster's original README, with their successors. OTP has removed the first one, and the second
%% is the undocumented implementation of its successor.
-define(RENAMED_FUNCTIONS,
        #{
          {net_kernel, connect, []} => {net_kernel, connect_node, []},
          {net_kernel, disconnect, []} => {erlang, disconnect_node, []}
         }).
%% Functions that are known to close an Erlang connection. A user's own often exists to keep it open.
-define(CLOSING_FUNCTIONS, [{erlang, disconnect_node, []}, {'Elixir.Node', disconnect, []}]).
%% The built-in strategies that look nodes up in DNS.
-define(DNS_STRATEGIES, [<<"dns">>, <<"kubernetes_dns">>, <<"kubernetes_dns_srv">>]).
%% Options of this package, which cluster-host does not receive.
-define(OWN_OPTIONS,
        [await_peer, ignore_hold, name, program, plugin_directory, readiness, restart_limits, start_timeout,
         start_cookie, source_prefix]).
%% Options that libcluster passes to `Supervisor.start_link/3`, and that have no effect on the cluster.
-define(SUPERVISOR_OPTIONS, [strategy, max_restarts, max_seconds, restart, timeout, debug, spawn_opt, hibernate_after]).
%% Options of a whole `ClusterHost`, which `ClusterHost.Strategy` takes from the `config` of its topology.
-define(INSTANCE_OPTIONS,
        [api, await_peer, cluster, dns, failure_detector, ignore_hold, name, node, plugin_directory, plugins, program,
         readiness, secret, start_timeout]).
%% Options whose loss would stay unnoticed until a machine dies.
-define(DETECTOR_KEYS, [failure_detector, disconnect_after]).
%% Options for which `[]` is an empty table, and no empty list.
-define(TABLES,
        [api, attributes, check, config, env, erlang, failure_detector, headers, node, opts, plugins, ports, process,
         prune, ready, reload, retry, state, stdio, tls]).
%% Default of `start_timeout`: longer than the 6 s that the first answer takes if a DNS server drops AAAA
%% queries.
-define(START_TIMEOUT_MS, 10000).


%% Returns the options as a map. The argument can also be that of libcluster's supervisor, or that of
%% dns_cluster.
-spec options(term()) -> map().
options([Topologies]) when not is_tuple(Topologies) ->
    options([Topologies, []]);
options([Topologies, Supervisor]) when not is_tuple(Topologies) ->
    Given = table([options], Supervisor),
    Options = maps:without(?SUPERVISOR_OPTIONS, Given),
    is_map_key(topologies, Options) andalso invalid([topologies], "is given twice; keep only the first argument", []),
    %% These still apply to the strategies that libcluster runs.
    Limits = maps:to_list(maps:with([max_restarts, max_seconds], Given)),
    options(Options#{topologies => Topologies, restart_limits => Limits});
options(Argument) ->
    Defaults = #{
                 start_timeout => ?START_TIMEOUT_MS,
                 start_cookie => erlang:get_cookie(),
                 source_prefix => source_prefix()
                },
    IsSet = fun(Key, Value) -> Value =/= nil orelse not lists:member(Key, ?OWN_OPTIONS) end,
    Given = maps:filter(IsSet, table([options], Argument)),
    maps:foreach(fun check_option/2, Given),
    check_await_peer(Given),
    check_environment(Given),

    case maps:merge(Defaults, with_default_topology(Given)) of
        #{query := ignore} = Options when not is_map_key(topologies, Options) ->
            {[], Rest} = cluster_host_dns_cluster:take_topologies(Options),
            Rest#{query => ignore};
        #{query := _} = Options ->
            {Topologies, Rest} = cluster_host_dns_cluster:take_topologies(Options),
            Rest#{topologies => Topologies ++ topologies(Options)};
        Options ->
            Options
    end.


%% Returns the start of a unique path for one instance's sources, or `nil` if no directory is writable. A container
%% with a read-only root file system usually still has /dev/shm.
-spec source_prefix() -> binary() | nil.
source_prefix() ->
    Candidates = [os:getenv("TMPDIR", ""), os:getenv("TEMP", ""), "/tmp", "/dev/shm"],
    {Random, _} = rand:uniform_s(1 bsl 56, rand:seed_s(exsss)),
    case lists:filter(fun is_writable/1, Candidates) of
        [] ->
            nil;
        [Parent | _] ->
            unicode:characters_to_binary([filename:absname(Parent), "/cluster_host-", integer_to_list(Random, 36)])
    end.


is_writable(Directory) ->
    case file:read_file_info(Directory) of
        {ok, #file_info{type = directory, access = read_write}} -> true;
        _ -> false
    end.


%% cluster-host puts the top-level `seeds` into the topology `default`, which needs our connector like any other.
with_default_topology(#{seeds := Seeds} = Options) when Seeds =/= nil ->
    Topologies = topologies(Options),
    HasDefault = lists:any(fun({Name, _}) -> text(Name) =:= <<"default">> end, Topologies),
    case HasDefault of
        true -> Options#{topologies => Topologies};
        false -> Options#{topologies => [{default, []} | Topologies]}
    end;
with_default_topology(Options) ->
    Options.


check_option(Key, _) when not is_atom(Key) ->
    invalid([Key], "expected an atom as the key", []);
check_option(disconnect_after, _) ->
    misplaced([disconnect_after]);
check_option(Key, Ms) when Key =:= start_timeout; Key =:= await_peer ->
    is_integer(Ms) andalso Ms >= 0 orelse invalid([Key], "expected a number of milliseconds", []);
check_option(Key, Value) when (Key =:= readiness orelse Key =:= ignore_hold), not is_boolean(Value) ->
    invalid([Key], "expected true or false", []);
check_option(name, Name) when not is_atom(Name), not is_tuple(Name) ->
    invalid([name], "expected an atom, such as Shop.Cluster", []);
check_option(Key, Path) when Key =:= program; Key =:= plugin_directory ->
    is_text(Path) orelse io_lib:printable_unicode_list(Path) orelse invalid([Key], "expected a path as a string", []);
check_option(_, _) ->
    true.


check_await_peer(#{await_peer := Ms, start_timeout := 0}) when Ms > 0 ->
    invalid([await_peer], "has no effect with `start_timeout: 0`, which skips every wait; remove one of the two", []);
check_await_peer(_) ->
    ok.


%% The application environment is only read if it starts a cluster by itself.
check_environment(Given) ->
    Environment = application:get_all_env(cluster_host),
    Differing = [ Key || {Key, Value} <- Environment, Value =/= nil, maps:get(Key, Given, nil) =/= Value ],
    case {has_source(Environment), Differing} of
        {false, [Ignored | _]} ->
            Problem = "has no effect in the environment of cluster_host without `topologies`, `seeds` or `query`; "
                      "move it to the options of ClusterHost",
            invalid([Ignored], Problem, []);
        _ ->
            ok
    end.


%% Returns the options that belong to `ClusterHost`, and not to one of its topologies.
-spec instance_options() -> [atom()].
instance_options() ->
    ?INSTANCE_OPTIONS.


%% Returns whether an application environment starts a cluster.
-spec has_source([{atom(), term()}]) -> boolean().
has_source(Environment) ->
    lists:any(fun(Key) -> lists:keymember(Key, 1, Environment) end, [topologies, seeds, query]).


%% Returns whether the node is a cluster of one, as in tests and development.
-spec is_alone(map()) -> boolean().
is_alone(Options) ->
    not is_alive() orelse discovers_nobody(Options) andalso failure_detector(Options) =:= nil.


%% `options/1` has turned `seeds`, and each `query` except `ignore`, into topologies.
discovers_nobody(Options) ->
    topologies(Options) =:= [].


%% Returns the options that apply now. A cluster of one opens no socket, and runs no check or hook.
-spec in_use(map()) -> map().
in_use(Options) ->
    case {is_alone(Options), discovers_nobody(Options)} of
        {true, _} -> only(?OWN_OPTIONS, Options);
        %% A node that discovers nobody can still be connected, as a FLAME runner is. Without its vote, `disconnect_after`
        %% would be off for the whole cluster.
        {false, true} -> only([cluster, failure_detector, secret | ?OWN_OPTIONS], Options);
        {false, false} -> Options
    end.


only(Keys, Options) ->
    Node = table([node], maps:get(node, Options, [])),
    Kept = maps:with(Keys, Options),
    Kept#{node => maps:remove(check, Node)}.


%% Returns the program and its arguments. The program of this package has the plugins of cluster-host, and an
%% installed program finds its own.
-spec program(map()) -> {file:filename_all(), [file:filename_all()]}.
program(Options) ->
    Included = included_program(Options),
    Defaults =
        case filelib:is_regular(Included) of
            true -> #{program => Included, plugin_directory => filename:join(priv_directory(), "plugins")};
            false -> #{program => "cluster-host"}
        end,
    #{program := Name} = Chosen = maps:merge(Defaults, Options),
    Arguments =
        case Chosen of
            #{plugin_directory := Path} -> ["run", "--stdio", "--plugins", Path];
            #{} -> ["run", "--stdio"]
        end,
    %% A name without a directory is searched on the PATH.
    case os:find_executable(unicode:characters_to_list(Name)) of
        false -> {Name, Arguments};
        Found -> {Found, Arguments}
    end.


%% On Linux, the Hex package has two programs. Only the dynamic one can load plugin files, but it needs glibc.
%% A release without plugins can therefore delete `priv/dynamic`.
included_program(Options) ->
    case has_plugin_files(Options) andalso filelib:is_regular(dynamic_program()) of
        true -> dynamic_program();
        false -> filename:join(priv_directory(), "cluster-host")
    end.


has_plugin_files(#{plugin_directory := Directory}) ->
    case file:list_dir(Directory) of
        {ok, Names} -> lists:any(fun is_plugin_file/1, Names);
        {error, enoent} -> false;
        %% There may be some, and the dynamic program will say why it can't read them.
        {error, _} -> true
    end;
has_plugin_files(_) ->
    false.


is_plugin_file(Name) ->
    lists:member(filename:extension(Name), [".so", ".dylib"]).


%% Returns where `install.escript` puts the dynamically linked program for Linux.
-spec dynamic_program() -> file:filename_all().
dynamic_program() ->
    filename:join([priv_directory(), "dynamic", "cluster-host"]).


priv_directory() ->
    case code:priv_dir(cluster_host) of
        {error, bad_name} -> "priv";
        Directory -> Directory
    end.


%% Returns the settings in the first message, for the current name and cookie of this node.
-spec start_message(map()) ->
          #{
            protocols := [pos_integer()],
            erlang := true,
            ignore_sigterm := true,
            ignore_hold := boolean(),
            config := map(),
            optional := [path()]
           }.
start_message(Options) ->
    Running = running(Options),
    Detector = failure_detector(Options),
    Node = table([node], maps:get(node, Options, [])),
    Topologies = [ {Name, topology(Translation, Options)} || #{name := Name} = Translation <- Running ],

    Derived = #{failure_detector => Detector, node => Node#{name => node()}, topologies => maps:from_list(Topologies)},
    Config = maps:merge(maps:without([query | ?OWN_OPTIONS], Options), Derived),
    #{
      protocols => ?PROTOCOLS,
      erlang => true,
      ignore_sigterm => true,
      ignore_hold => maps:get(ignore_hold, Options, false),
      config => value([], Config),
      optional => [ [topologies, Name | Path] || #{name := Name, optional := Paths} <- Running, Path <- Paths ]
     }.


%% Returns the functions of each topology by its name, and the usual ones as `nil`.
-spec functions(cluster_host:options()) -> #{binary() | nil => functions()}.
functions(Options) ->
    Running = running(table([options], Options)),
    Named = [ {Name, connector_functions(Translation)} || #{name := Name} = Translation <- Running ],
    maps:from_list([{nil, ?FUNCTIONS} | Named]).


connector_functions(#{topology := Topology, directory := _} = Translation) ->
    (functions_of(Topology))#{source => source(Translation)};
connector_functions(#{topology := Topology}) ->
    functions_of(Topology).


%% Returns a line for each topology that is idle, and for each option that the translation leaves out.
-spec warnings(map()) -> [unicode:chardata()].
warnings(Options) ->
    IsEmpty = is_alive() andalso not is_map_key(query, Options) andalso running(Options) =:= [],
    Warnings = lists:flatmap(fun topology_warnings/1, translations(Options)),
    case IsEmpty of
        true -> Warnings ++ ["topologies: without a topology, no node is discovered"];
        false -> Warnings
    end.


topology_warnings({Name, Translation}) ->
    [ [path([topologies, Name]), ": ", Text] || Text <- maps:get(warnings, Translation, []) ].


%% Returns the topologies that only libcluster can run, each with the functions of its source.
-spec delegated(map()) -> [{term(), term()}].
delegated(Options) ->
    [ {Name, wrapped(Translation)} || {Name, #{delegated := _} = Translation} <- translations(Options) ].


wrapped(#{delegated := Written} = Translation) ->
    Rest = maps:without(maps:keys(?FUNCTIONS), table([], Written)),
    cluster_host_source:wrap(source(Translation)) ++ maps:to_list(Rest).


%% Returns the source of each topology that only libcluster can run.
-spec sources(map()) -> [cluster_host_source:source()].
sources(Options) ->
    [ source(Translation) || #{directory := _} = Translation <- running(Options) ].


source(#{name := Name, directory := Directory, topology := Topology}) ->
    #{name => Name, directory => Directory, functions => functions_of(Topology)}.


%% Throws unless each topology's functions exist. Otherwise, the node would start and stay alone.
-spec check_functions_exist(map()) -> ok.
check_functions_exist(Options) ->
    lists:foreach(fun check_topology_functions/1, translations(Options)).


check_topology_functions({Name, #{topology := Topology}}) ->
    maps:foreach(fun(Key, Function) -> check_exists(Name, Key, Function) end, functions_of(Topology));
check_topology_functions(_Idle) ->
    ok.


check_exists(Name, Key, {Module, Function, Arguments}) ->
    {Arity, Hint} =
        case Key of
            list_nodes -> {length(Arguments), ""};
            _ -> {length(Arguments) + 1, " (the node is added as its last argument)"}
        end,

    _ = code:ensure_loaded(Module),
    case erlang:function_exported(Module, Function, Arity) of
        true ->
            ok;
        false ->
            invalid([topologies, Name, Key],
                    "the function ~ts does not exist~s; correct it, or remove this option to use Erlang's own",
                    [cluster_host_connector:function_name(Module, Function, Arity), Hint])
    end;
check_exists(_, _, _NotAFunction) ->
    ok.


%% Throws if the option `readiness` cannot work. It travels over visible Erlang connections, and is kept once per node.
-spec check_readiness(map()) -> true.
check_readiness(#{readiness := true} = Options) ->
    Functions = [ functions_of(Topology) || #{topology := Topology} <- running(Options) ],
    IsHidden = init:get_argument(hidden) =/= error,
    IsReachable = Functions =:= [] orelse lists:any(fun makes_visible_connections/1, Functions),
    IsTaken = whereis(cluster_host_readiness) =/= undefined,
    if
        IsHidden ->
            invalid([readiness], "cannot reach other nodes from a hidden node; remove this option, or --hidden", []);
        not IsReachable ->
            Problem = "needs visible Erlang connections, but each topology makes hidden ones or has a `list_nodes` "
                      "function of its own; remove this option, or the topology's `connect` and `list_nodes`",
            invalid([readiness], Problem, []);
        IsTaken ->
            invalid([readiness], "another ClusterHost on this node already has this option; set it on only one", []);
        true ->
            true
    end;
check_readiness(_) ->
    true.


%% A function of the user's own often just wraps Erlang's, so it's `list_nodes` that gives another transport away.
makes_visible_connections(#{connect := {_, Connect, _}, list_nodes := {Module, _, Arguments}}) ->
    ListsErlangNodes = lists:member(Module, [erlang, 'Elixir.Node']),
    ListsErlangNodes andalso Connect =/= hidden_connect_node andalso Arguments =/= [hidden];
makes_visible_connections(_) ->
    false.


%% Returns whether cluster-host has to know if this node is ready, because it hands the node out as a service's endpoint.
-spec announces_readiness(map()) -> boolean().
announces_readiness(#{readiness := true} = Options) ->
    Node = value([node], table([node], maps:get(node, Options, []))),
    is_map_key(<<"service">>, Node) orelse is_map_key(<<"service">>, table([], maps:get(<<"attributes">>, Node, [])));
announces_readiness(_) ->
    false.


%% Returns whether a change of the cookie changes the configuration.
-spec uses_cookie(map()) -> boolean().
uses_cookie(Options) ->
    Cookie = cookie(),
    case failure_detector(Options) of
        #{secret := Cookie} -> true;
        _ -> lists:any(fun(#{topology := Topology}) -> is_keyed_by_cookie(Topology, Options) end, running(Options))
    end.


%% Returns whether the option `disconnect_after` is set.
-spec is_guarded(map()) -> boolean().
is_guarded(Options) ->
    case failure_detector(Options) of
        nil -> false;
        Table -> lists:member(<<"disconnect_after">>, lists:map(fun text/1, maps:keys(Table)))
    end.


%% Returns whether connections that went dead together should close together. See `cluster_host_outage`.
%%
%% That imitates libcluster, which closes every connection when a DNS lookup fails. With any other source, or with the
%% vote, it would turn an outage that the cluster can ride out into a netsplit.
-spec needs_outage_rule(map()) -> boolean().
needs_outage_rule(Options) ->
    Closes = fun(#{topology := Topology}) -> drops_nodes_by_dns(Topology) andalso disconnects(Topology) end,
    not is_guarded(Options) andalso lists:any(Closes, running(Options)).


drops_nodes_by_dns(#{config := Config} = Topology) ->
    UsesDns = lists:member(text(maps:get(strategy, Topology, nil)), ?DNS_STRATEGIES),
    HasOnlySeeds = maps:get(seeds, Topology, false) =:= true,
    NeverPrunes = text(maps:get(prune, Topology, nil)) =:= <<"never">>,
    HasPartialAnswers = maps:get(prune, Config, true) =:= false,
    UsesDns andalso not (HasOnlySeeds orelse NeverPrunes orelse HasPartialAnswers).


%% A `connect` that isn't a function names one of cluster-host's connectors, which doesn't call `disconnect`.
disconnects(Topology) ->
    #{connect := Connect, disconnect := Disconnect} = functions_of(Topology),
    is_tuple(Connect) andalso lists:member(Disconnect, ?CLOSING_FUNCTIONS).


%% Returns the table of the failure detector, or `nil`. Without the option `secret`, its default secret is the cookie,
%% which cluster-host cannot read.
failure_detector(Options) ->
    HasSecret = has_secret(Options),
    Default =
        case HasSecret of
            true -> #{};
            false -> #{secret => cookie()}
        end,
    case maps:get(failure_detector, Options, nil) of
        nil when HasSecret ->
            Default;
        false when HasSecret ->
            Problem = "the option secret turns it on; move the secret into the config of the topology",
            invalid([failure_detector], Problem, []);
        Off when Off =:= nil; Off =:= false ->
            nil;
        true ->
            Default;
        Given ->
            maps:merge(Default, without_nil(table([failure_detector], Given)))
    end.


without_nil(Map) ->
    maps:filter(fun(_, Value) -> Value =/= nil end, Map).


%% Returns the keys of the attributes in the options.
-spec attribute_keys(map()) -> [binary()].
attribute_keys(Options) ->
    Node = table([node], maps:get(node, Options, [])),
    [ text(Key) || Key <- maps:keys(table([node, attributes], maps:get(attributes, Node, []))) ].


running(Options) ->
    [ Translation || {_, #{topology := _} = Translation} <- translations(Options) ].


-spec translations(map()) -> [{term(), translation()}].
translations(Options) ->
    Topologies = topologies(Options),
    Names = [ text(Name) || {Name, _} <- Topologies ],
    case Names -- lists:usort(Names) of
        [] -> [ {Name, translation(Name, Topology, Options)} || {Name, Topology} <- Topologies ];
        [Repeated | _] -> invalid([topologies, Repeated], "is defined twice; give each topology its own name", [])
    end.


topologies(#{topologies := Map}) when is_map(Map) ->
    maps:to_list(Map);
topologies(#{topologies := List}) when is_list(List) ->
    %% An `if` without `else` leaves `nil` in a list.
    pairs([topologies], [ Item || Item <- List, Item =/= nil, Item =/= false ]);
topologies(#{topologies := Other}) ->
    pairs([topologies], Other);
topologies(_) ->
    [].


translation(Name, Written, Options) ->
    Path = [topologies, Name],
    Table = table(Path, Written),
    check_detector_place(Path, Table, Options),
    case text(maps:get(strategy, Table, nil)) of
        %% Left over from `Cluster.Supervisor`. Its `config` is the real topology.
        <<"Elixir.ClusterHost.Strategy">> ->
            Inner = table(Path ++ [config], maps:get(config, Table, [])),
            IsSet = fun(Key) -> not lists:member(maps:get(Key, Inner, nil), [nil, false]) end,
            reject_misplaced(Path ++ [config], lists:filter(IsSet, ?INSTANCE_OPTIONS)),
            translation(Name, maps:merge(maps:without([strategy, config], Table), Inner), Options);
        <<"Elixir.", _/binary>> when is_atom(map_get(strategy, Table)) ->
            cluster_host_libcluster:translate(Path, Written, Options);
        _ ->
            #{name => text(Name), topology => Table#{config => table(Path ++ [config], maps:get(config, Table, []))}}
    end.


%% libcluster ignores unknown options of a topology. In a topology, `failure_detector` can only turn it off.
check_detector_place(Path, Topology, Options) ->
    Allowed =
        case failure_detector(Options) of
            nil -> [nil, false];
            _ -> [nil, false, true]
        end,
    reject_misplaced(Path, [ Key || Key <- ?DETECTOR_KEYS, not lists:member(maps:get(Key, Topology, nil), Allowed) ]),

    Config = maps:get(config, Topology, []),
    reject_misplaced(Path ++ [config], [ Key || Key <- ?DETECTOR_KEYS, has_key(Key, Config) ]).


%% A custom strategy's `config` can be any term.
has_key(Key, Map) when is_map(Map) -> is_map_key(Key, Map);
has_key(Key, List) when is_list(List) -> lists:keymember(Key, 1, List);
has_key(_, _) -> false.


reject_misplaced(_, []) -> ok;
reject_misplaced(Path, [Key | _]) -> misplaced(Path ++ [Key]).


-spec misplaced(path()) -> no_return().
misplaced(Path) ->
    Example =
        case lists:last(Path) of
            disconnect_after -> "failure_detector: [disconnect_after: ...]";
            Key -> [text(Key), ": ..."]
        end,
    invalid(Path, "has no effect here; write {ClusterHost, topologies: ..., ~s}", [Example]).


functions_of(Topology) ->
    Given = without_nil(maps:with(maps:keys(?FUNCTIONS), Topology)),
    Renamed = maps:map(fun(_, Function) -> maps:get(Function, ?RENAMED_FUNCTIONS, Function) end, Given),
    maps:merge(?FUNCTIONS, Renamed).


topology(#{name := Name, topology := #{config := Config} = Topology} = Translation, Options) ->
    HasSource = is_map_key(directory, Translation),
    Functions = functions_of(Topology),
    maps:foreach(fun(Key, Function) -> check_function([topologies, Name], Key, Function) end, Functions),
    %% If the daemon closed the connections to unreachable machines, every short outage would become a netsplit.
    Stdio = #{keep_unreachable => true},
    Connect =
        case Functions of
            Usual when Usual =:= ?FUNCTIONS, not HasSource -> #{stdio => Stdio};
            #{connect := {_, _, _}} -> #{stdio => Stdio#{label => Name}};
            %% A connector of cluster-host.
            #{connect := Connector} -> Connector
        end,
    Secret =
        case is_keyed_by_cookie(Topology, Options) of
            true -> #{secret => cookie()};
            false -> secret(maps:get(secret, Config, nil))
        end,
    (maps:without([disconnect, list_nodes], Topology))#{connect => Connect, config := maps:merge(Config, Secret)}.


check_function(_, _, {Module, Function, Arguments}) when is_atom(Module), is_atom(Function), is_list(Arguments) -> ok;
check_function([topologies, <<"dns_cluster">>], disconnect, never) -> ok;
check_function(_, connect, Connector) when not is_tuple(Connector), not is_function(Connector) -> ok;
check_function(Path, Key, _) -> invalid(Path ++ [Key], "expected {module, function, arguments}", []).


%% The key of this strategy is made from the cookie if it has no secret, and cluster-host cannot read the
%% cookie of this node.
is_keyed_by_cookie(#{config := Config} = Topology, Options) ->
    IsGossip = text(maps:get(strategy, Topology, nil)) =:= <<"authenticated_gossip">>,
    HasOwnKey = lists:any(fun(Key) -> maps:get(Key, Config, nil) =/= nil end, [secret, cookie_file, cookie_env]),
    IsGossip andalso not HasOwnKey andalso not has_secret(Options).


%% A node without a name has no cookie, and its options are only checked. `nocookie` would be reported as a short secret.
cookie() ->
    case erlang:get_cookie() of
        nocookie -> 'this node has no cookie yet';
        Cookie -> exact(Cookie)
    end.


has_secret(Options) -> maps:get(secret, Options, nil) =/= nil.


%% Keeps cluster-host from trimming a secret that Erlang, libcluster or Postgrex uses as it is. A secret with nothing to
%% trim stays plain text, which every version of cluster-host accepts.
-spec exact(term()) -> term().
exact(Secret) ->
    IsText = is_atom(Secret) orelse is_text(Secret) orelse io_lib:printable_unicode_list(Secret),
    case IsText andalso re:run(text(Secret), "^[^!-~]|[^!-~]\\z", [{capture, none}]) of
        match -> #{exact => Secret};
        _ -> Secret
    end.


%% JSON has no type for bytes.
secret(Secret) ->
    case is_binary(Secret) andalso not is_text(Secret) of
        true -> #{secret => <<"0x", (binary:encode_hex(Secret))/binary>>, secret_is_hex => true};
        false -> #{}
    end.


%% Returns a keyword list as a map. As in `Keyword.get/2`, the first value of a key counts.
-spec table(path(), term()) -> map().
table(_, Map) when is_map(Map) -> Map;
table(_, nil) -> #{};
table(Path, List) -> maps:from_list(lists:reverse(pairs(Path, List))).


pairs(Path, List) ->
    IsPair = fun(Item) -> is_tuple(Item) andalso tuple_size(Item) =:= 2 end,
    case is_list(List) andalso lists:all(IsPair, List) of
        true -> List;
        false -> invalid(Path, "expected a keyword list or a map", [])
    end.


%% Translates a value to one of JSON. A key with the value `nil` is left out, as if it was not set.
-spec value(path(), term()) -> term().
value(Path, Map) when is_map(Map) ->
    maps:from_list([ {text(Key), entry(Path, Key, Value)} || {Key, Value} <- maps:to_list(without_nil(Map)) ]);
value(Path, [{_, _} | _] = List) ->
    value(Path, table(Path, List));
value(Path, [_ | _] = List) ->
    case io_lib:printable_unicode_list(List) of
        true -> text(List);
        false -> [ value(Path, Item) || Item <- List ]
    end;
value(Path, Binary) when is_binary(Binary) ->
    is_text(Binary) orelse invalid(Path, "expected text in UTF-8", []),
    Binary;
value(_, Value) when is_atom(Value); is_number(Value); Value =:= [] ->
    Value;
value(Path, Value) ->
    case inet:ntoa(Value) of
        {error, einval} -> invalid(Path, "expected text, a number, an atom, an IP address, a list or a map", []);
        Address -> list_to_binary(Address)
    end.


entry(_, Key, []) ->
    case lists:member(Key, ?TABLES) of
        true -> #{};
        false -> []
    end;
entry(Path, Key, Value) ->
    value(Path ++ [Key], Value).


%% Returns whether a term is a binary in UTF-8.
-spec is_text(term()) -> boolean().
is_text(Term) ->
    is_binary(Term) andalso unicode:characters_to_binary(Term) =:= Term.


%% Returns a key or a name as text.
-spec text(term()) -> binary().
text(Atom) when is_atom(Atom) ->
    atom_to_binary(Atom, utf8);
text(Term) ->
    case is_text(Term) orelse io_lib:printable_unicode_list(Term) of
        true -> unicode:characters_to_binary(Term);
        false -> unicode:characters_to_binary(io_lib:format("~0tp", [Term]))
    end.


%% Throws the error of an option. The text must not contain a value that can be secret.
-spec invalid(path(), io:format(), [term()]) -> no_return().
invalid(Path, Format, Arguments) ->
    throw({invalid, [path(Path), ": ", io_lib:format(Format, Arguments)]}).


path(Path) ->
    lists:join($., lists:map(fun text/1, Path)).
