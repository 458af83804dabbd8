%% The part of `disconnect_after` that runs in the node: it tests and closes connections. cluster-host decides
%% when. Only functions of OTP are called on other nodes, because they may run without this package.
%%
%% When connections close, it's normal to see the `nodedown_reason` `killed`, and warnings from `global` about
%% overlapping partitions. `Phoenix.Presence` and `Phoenix.Tracker` don't react any sooner, because they ignore
%% `nodedown` and wait for their own `down_period`.
-module(cluster_host_guard).
-export([enable/0, test/1, close/1, complete_mesh/1, sockets/1]).

%% Time between the end of reading and the closing. A busy node may receive the order this much later than others.
%% It is also the time limit of each other step. With a shorter limit, a busy node would skip steps, and keep reading.
-define(UNREAD_MS, 250).
%% Time limit for the list of the peers of a new node.
-define(PEERS_MS_MAX, 5000).


%% Keeps messages, calls and monitors from opening a lost connection. Returns whether that has succeeded.
%%
%% Call it regularly, because `release_handler` resets the parameter. Erlang reads it when a connection ends.
%%
%% Nothing restores the old value. cluster-host reconnects the members, but any other lost node needs an explicit
%% `net_kernel:connect_node/1`, unless it connects to us.
-spec enable() -> boolean().
enable() ->
    case application:get_env(kernel, dist_auto_connect, nil) of
        Mode when Mode =:= once; Mode =:= never -> true;
        _ -> run(fun() -> application:set_env(kernel, dist_auto_connect, once) end, ?UNREAD_MS) =:= {ok, ok}
    end.


%% Pings each visible node, and then each node that only a peer is connected to. Each step has the time limit.
-spec test(non_neg_integer()) -> #{nodes := [node()], silent := [node()]} | #{error := binary()}.
test(Timeout) ->
    Nodes = nodes(),
    %% With this, the reports of earlier losses are sent before the pings.
    Flushed = run(fun() -> sys:statistics(global_name_server, get) end, Timeout),
    Silent = silent_nodes(Nodes, Timeout),
    case {enable(), Flushed, Silent} of
        {false, _, _} -> #{error => <<"cannot set dist_auto_connect">>};
        %% A silent connection would explain it: `global` is suspended while it sends to a full connection.
        {_, failed, []} -> #{error => <<"global does not answer">>};
        _ -> #{nodes => nodes(), silent => lists:usort(Silent)}
    end.


silent_nodes(Peers, Timeout) ->
    Answers = run_each(fun peers_of/1, Peers, Timeout),
    SilentPeers = [ Peer || {Peer, failed} <- Answers ],

    Routes = [ {Peer, Node} || {Peer, {ok, Theirs}} <- Answers, Node <- Theirs -- [node() | Peers] ],
    PingThrough = fun({Peer, Node}) -> erpc:call(Peer, erpc, call, [Node, erlang, node, [], Timeout]) end,
    SilentOthers = [ Node || {{_, Node}, failed} <- run_each(PingThrough, Routes, Timeout) ],

    SilentPeers ++ SilentOthers.


peers_of(Node) ->
    erpc:call(Node, erlang, nodes, []).


%% Closes connections. If a node returns now, it reports the first closing to the nodes that still listen to it. So
%% all nodes stop reading first, which sends no packet. The function avoids `net_kernel`, which can hang in OTP 29.0.1.
-spec close([node()]) -> ok.
close(Nodes) ->
    %% If a peer closes first, `global` forwards its report over these connections, and TCP may still deliver it.
    Global = whereis(global_name_server),
    erlang:suspend_process(Global, [asynchronous]),

    Controllers = [ Controller || {Node, Controller} <- erlang:system_info(dist_ctrl), lists:member(Node, Nodes) ],
    Sockets = lists:append([ Found || {_, {ok, Found}} <- run_each(fun sockets/1, Controllers, ?UNREAD_MS) ]),
    _ = run_each(fun stop_reading/1, Sockets, ?UNREAD_MS),
    timer:sleep(?UNREAD_MS),

    %% TLS would keep its socket for some seconds.
    Killed = lists:map(fun kill/1, Controllers ++ Sockets),
    Deadline = erlang:monotonic_time(millisecond) + ?UNREAD_MS,
    lists:foreach(fun(Monitored) -> await(Monitored, Deadline) end, Killed),

    erlang:resume_process(Global),
    ok.


%% With lingering, the kernel would deliver the reports of these losses after the outage.
stop_reading(Socket) ->
    inet:setopts(Socket, [{active, false}, {linger, {true, 0}}]).


kill(Target) ->
    Monitor =
        case is_port(Target) of
            true -> monitor(port, Target);
            false -> monitor(process, Target)
        end,
    exit(Target, kill),
    {Target, Monitor}.


%% Returns a connection's sockets. With TLS, its controller is a process, and another child of its supervisor owns them.
-spec sockets(port() | pid()) -> [port()].
sockets(Controller) when is_port(Controller) ->
    [Controller];
sockets(Controller) ->
    {tls_sender, _, _} = proc_lib:translate_initial_call(Controller),
    {parent, Supervisor} = process_info(Controller, parent),
    Children = [ Child || {_, Child, _, _} <- supervisor:which_children(Supervisor) ],
    lists:flatmap(fun linked_ports/1, Children).


linked_ports(Pid) ->
    {links, Links} = process_info(Pid, links),
    lists:filter(fun erlang:is_port/1, Links).


%% Connects the peers of a new peer. `global` expects this, and `once` prevents it for nodes that were lost.
-spec complete_mesh(node()) -> ok.
complete_mesh(Node) ->
    case lists:member(Node, nodes()) andalso is_guarded_mesh() of
        true -> connect_peers_of(Node);
        false -> ok
    end.


is_guarded_mesh() ->
    application:get_env(kernel, dist_auto_connect) =:= {ok, once} andalso
    application:get_env(kernel, connect_all, true) =:= true andalso
    application:get_env(kernel, global_groups, []) =:= [].


connect_peers_of(Node) ->
    case run(fun() -> peers_of(Node) end, ?PEERS_MS_MAX) of
        {ok, Peers} ->
            Missing = Peers -- [node() | nodes()],
            lists:foreach(fun(Peer) -> spawn(net_kernel, connect_node, [Peer]) end, Missing);
        _ ->
            ok
    end.


%% Returns `{ok, Result}`, or `failed` if the function raises or takes too long.
run(Function, Timeout) ->
    Deadline = erlang:monotonic_time(millisecond) + Timeout,
    await(start(Function, []), Deadline).


%% Like `run/2`, for all items at the same time. Returns each item with its outcome.
run_each(Function, Items, Timeout) ->
    Deadline = erlang:monotonic_time(millisecond) + Timeout,
    Running = [ {Item, start(Function, [Item])} || Item <- Items ],
    [ {Item, await(Process, Deadline)} || {Item, Process} <- Running ].


%% Each call gets a process of its own, because a full connection suspends the sender.
start(Function, Arguments) ->
    spawn_monitor(fun() -> exit(outcome(Function, Arguments)) end).


outcome(Function, Arguments) ->
    try
        {ok, apply(Function, Arguments)}
    catch
        _:_ -> failed
    end.


await({Pid, Monitor}, Deadline) ->
    receive
        {'DOWN', Monitor, _, _, Result} -> Result
    after
        max(0, Deadline - erlang:monotonic_time(millisecond)) ->
            demonitor(Monitor, [flush]),
            exit(Pid, kill),
            failed
    end.
