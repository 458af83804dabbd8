%% The part of `disconnect_after` that runs in the node: it tests and closes connections. cluster-host decides
%% when. Only functions of OTP are called on other nodes, because they may run without this package.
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
-spec enable() -> boolean().
enable() ->
    lists:member(application:get_env(kernel, dist_auto_connect, nil), [once, never]) orelse
        each([fun() -> application:set_env(kernel, dist_auto_connect, once) end], ?UNREAD_MS) =:= [{ok, ok}].

%% Pings each visible node, and then each node that only a peer is connected to. Each step has the time limit.
-spec test(non_neg_integer()) -> #{nodes := [node()], silent := [node()]} | #{error := binary()}.
test(Timeout) ->
    Nodes = nodes(),
    %% With this, the reports of earlier losses are sent before the pings.
    Flushed = each([fun() -> sys:statistics(global_name_server, get) end], Timeout),
    Answers = lists:zip(Nodes, each([fun() -> erpc:call(Node, erlang, nodes, []) end || Node <- Nodes], Timeout)),
    Further = [{Peer, Node} || {Peer, {ok, Theirs}} <- Answers, Node <- Theirs -- [node() | Nodes]],
    Pings = [fun() -> erpc:call(Peer, erpc, call, [Node, erlang, node, [], Timeout]) end || {Peer, Node} <- Further],
    Silent = [Node || {Node, failed} <- Answers] ++ [Node || {{_, Node}, failed} <- lists:zip(Further, each(Pings, Timeout))],
    case {enable(), Flushed, Silent} of
        {false, _, _} -> #{error => <<"cannot set dist_auto_connect">>};
        %% A silent connection would explain it: `global` is suspended while it sends to a full connection.
        {_, [failed], []} -> #{error => <<"global does not answer">>};
        _ -> #{nodes => nodes(), silent => lists:usort(Silent)}
    end.

%% Closes connections. If a node returns now, it reports the first closing to the nodes that still listen to it. So
%% all nodes stop reading first, which sends no packet. The function avoids `net_kernel`, which hung in tests with OTP 29.0.1.
-spec close([node()]) -> ok.
close(Nodes) ->
    %% If a peer closes first, `global` forwards its report over these connections, and TCP may still deliver it.
    Global = whereis(global_name_server),
    erlang:suspend_process(Global, [asynchronous]),
    Controllers = [Controller || {Node, Controller} <- erlang:system_info(dist_ctrl), lists:member(Node, Nodes)],
    %% With lingering, the kernel would deliver the reports of these losses after the outage.
    Options = [{active, false}, {linger, {true, 0}}],
    Sockets = [Socket || {ok, Found} <- each([fun() -> sockets(It) end || It <- Controllers], ?UNREAD_MS), Socket <- Found],
    each([fun() -> inet:setopts(Socket, Options) end || Socket <- Sockets], ?UNREAD_MS),
    timer:sleep(?UNREAD_MS),
    %% TLS would keep its socket for some seconds.
    Killed = [kill(It) || It <- Controllers ++ Sockets],
    Deadline = erlang:monotonic_time(millisecond) + ?UNREAD_MS,
    lists:foreach(fun(It) -> await(It, Deadline) end, Killed),
    erlang:resume_process(Global),
    ok.

kill(It) ->
    Monitor = monitor(if is_port(It) -> port; true -> process end, It),
    exit(It, kill),
    {It, Monitor}.

%% Returns a connection's sockets. With TLS, its controller is a process, and another child of its supervisor owns them.
-spec sockets(port() | pid()) -> [port()].
sockets(Controller) when is_port(Controller) ->
    [Controller];
sockets(Controller) ->
    {tls_sender, _, _} = proc_lib:translate_initial_call(Controller),
    {parent, Supervisor} = process_info(Controller, parent),
    [Port || {_, Child, _, _} <- supervisor:which_children(Supervisor), Port <- element(2, process_info(Child, links)), is_port(Port)].

%% Connects the peers of a new peer. `global` expects this, and `once` prevents it for nodes that were lost.
-spec complete_mesh(node()) -> ok.
complete_mesh(Node) ->
    IsMesh = lists:member(Node, nodes()) andalso application:get_env(kernel, dist_auto_connect) =:= {ok, once} andalso
        application:get_env(kernel, connect_all, true) andalso application:get_env(kernel, global_groups, []) =:= [],
    case IsMesh andalso each([fun() -> erpc:call(Node, erlang, nodes, []) end], ?PEERS_MS_MAX) of
        [{ok, Peers}] -> lists:foreach(fun(Peer) -> spawn(net_kernel, connect_node, [Peer]) end, Peers -- [node() | nodes()]);
        _ -> ok
    end.

%% Runs each function in a process of its own, because a full connection suspends the sender.
each(Functions, Timeout) ->
    Deadline = erlang:monotonic_time(millisecond) + Timeout,
    Running = [spawn_monitor(fun() -> exit(try {ok, Function()} catch _:_ -> failed end) end) || Function <- Functions],
    [await(Process, Deadline) || Process <- Running].

await({Pid, Monitor}, Deadline) ->
    receive
        {'DOWN', Monitor, _, _, Result} -> Result
    after max(0, Deadline - erlang:monotonic_time(millisecond)) ->
        demonitor(Monitor, [flush]),
        exit(Pid, kill),
        failed
    end.
