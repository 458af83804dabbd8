%% What the start of `ClusterHost` waits for, once its processes are running.
-module(cluster_host_start).
-export([as_newcomer/2, await/3]).

-include_lib("kernel/include/logger.hrl").

%% Time for a strategy's first timer to fire, and for answers to its first heartbeat. cluster-host gives gossip the same.
-define(STRATEGY_MS, 100).
%% Other nodes read this term, so neither its key nor its value may change: a process that ends with the start.
-define(NEWCOMER,       cluster_host_awaits_peer).
-define(UNTRIED,        "each node was tried").
-define(UNSYNCHRONIZED,
        "global had synchronized, so a global name may be registered twice; "
        "look for a connected node that is paused or unreachable").


%% Runs the start. While it awaits a peer, this node doesn't count as one, or two newcomers would satisfy each other.
-spec as_newcomer(map(), fun(() -> Result)) -> Result.
as_newcomer(#{await_peer := Ms}, Start) when Ms > 0 ->
    Marker = spawn_link(timer, sleep, [infinity]),
    persistent_term:put(?NEWCOMER, Marker),
    try
        Start()
    after
        persistent_term:erase(?NEWCOMER),
        unlink(Marker),
        exit(Marker, kill)
    end;
as_newcomer(_, Start) ->
    Start().


%% Returns when the next child can rely on the cluster, or with a warning at the deadline.
-spec await(pid(), map(), integer()) -> ok.
await(_, #{start_timeout := 0}, _) ->
    ok;
await(Instance, #{start_timeout := Timeout} = Options, FirstDeadline) ->
    %% A cluster's first node waits in vain, so this time doesn't count toward `start_timeout`.
    {Microseconds, ok} = timer:tc(fun() -> await_peer(Options) end),
    Deadline = FirstDeadline + Microseconds div 1000,
    Steps = [{fun() -> await_strategies(Instance, Options) end, ?UNTRIED},
             {fun sync_global/0, ?UNSYNCHRONIZED},
             {fun() -> await_readiness(Options) end, "each node had said whether it is ready"}],
    case lists:dropwhile(fun({Step, _}) -> finishes(Step, Deadline) end, Steps) of
        [] ->
            ok;
        [{_, Goal} | _] ->
            ?LOG_WARNING("cluster-host: the start continues after ~b ms (start_timeout), before ~s", [Timeout, Goal])
    end.


%% A strategy that only announces this node lists nobody, so only time can tell a first node from one that the others
%% are about to connect. One peer is enough, because `global` connects the rest.
await_peer(#{await_peer := Ms} = Options) when Ms > 0 ->
    Deadline = erlang:monotonic_time(millisecond) + Ms,
    case cluster_host_config:is_alone(Options) orelse finishes(fun await_connection/0, Deadline) of
        true -> ok;
        false -> ?LOG_INFO("cluster-host: no node connected within ~b ms (await_peer), so this one starts alone", [Ms])
    end;
await_peer(_) ->
    ok.


%% Each node is asked by a process of its own, so that a paused one holds up nothing. The first to find a peer ends this
%% process, and with it the others.
await_connection() ->
    ok = net_kernel:monitor_nodes(true),
    lists:foreach(fun ask/1, nodes()),
    ask_new_nodes().


ask_new_nodes() ->
    receive
        %% This node's own name is announced too, if it changes.
        {nodeup, Node} when Node =/= node() -> ask(Node);
        _ -> ok
    end,
    ask_new_nodes().


ask(Node) ->
    Waiter = self(),
    spawn_link(fun() -> becomes_peer(Node) andalso exit(Waiter, connected) end).


%% Waits until a node is no newcomer. Returns `false` if the connection is lost first.
becomes_peer(Node) ->
    case rpc:call(Node, persistent_term, get, [?NEWCOMER, false]) of
        false ->
            true;
        Marker when is_pid(Marker) ->
            Monitor = monitor(process, Marker),
            receive
                {'DOWN', Monitor, _, _, Reason} -> Reason =/= noconnection
            end;
        _ ->
            false
    end.


%% No step has a time limit of its own, so each one runs in a process that can be killed.
finishes(Step, Deadline) ->
    case Deadline - erlang:monotonic_time(millisecond) of
        Left when Left > 0 ->
            {Pid, Monitor} = spawn_monitor(Step),
            receive
                {'DOWN', Monitor, _, _, _} -> true
            after
                Left ->
                    demonitor(Monitor, [flush]),
                    exit(Pid, kill),
                    false
            end;
        _ ->
            false
    end.


%% cluster-host has already waited for its own strategies. Those of libcluster don't say when they have looked for
%% nodes, but most do so in `init` or right after it.
await_strategies(Instance, Options) ->
    Sources = cluster_host_config:sources(Options),
    case Sources =/= [] andalso not cluster_host_config:is_alone(Options) of
        true ->
            timer:sleep(?STRATEGY_MS),
            case lists:keyfind(libcluster, 1, supervisor:which_children(Instance)) of
                {libcluster, Pid, _, _} when is_pid(Pid) -> await_callbacks(Pid);
                _ -> ok
            end,
            lists:foreach(fun cluster_host_source:await_attempts/1, Sources);
        false ->
            ok
    end.


%% A `gen_server` answers a system message only between two callbacks, so the answer shows that a running lookup has
%% finished. Other kinds of processes might never answer.
await_callbacks(Pid) ->
    case proc_lib:translate_initial_call(Pid) of
        {supervisor, _, _} ->
            Children = [ Child || {_, Child, _, _} <- supervisor:which_children(Pid), is_pid(Child) ],
            lists:foreach(fun await_callbacks/1, Children);
        {_, init, 1} ->
            try
                sys:statistics(Pid, get, infinity)
            catch
                exit:_ -> ended
            end;
        _ ->
            unknown
    end.


%% Until `global` has exchanged names with the cluster, it lets this node register names that already have an owner, and
%% later kills one of the two. It also connects the peers of each peer, which then have to be synchronized too.
sync_global() ->
    Nodes = nodes(),
    case connects_all(node()) andalso lists:filter(fun connects_all/1, Nodes) of
        Peers when Peers =:= false; Peers =:= [] ->
            true;
        Peers ->
            %% Only `sync/0` leaves out the nodes of other global groups.
            _ =
                case Peers of
                    Nodes -> global:sync();
                    _ -> global:sync(Peers)
                end,
            nodes() -- Nodes =:= [] orelse sync_global()
    end.


%% Without `connect_all`, a node exchanges no names, and a wait for it would never end. Before OTP 25.1, that setting
%% was only a flag.
connects_all(Node) ->
    rpc:call(Node, application, get_env, [kernel, connect_all]) =/= {ok, false} andalso
    rpc:call(Node, init, get_argument, [connect_all]) =/= {ok, [["false"]]}.


await_readiness(#{readiness := true}) -> cluster_host_readiness:await_answers();
await_readiness(_) -> ok.
