%% Keeps a node that returns from an outage from disconnecting the healthy nodes.
%%
%% The others may have closed their connections to it in the meantime. It would find that out one connection at a
%% time, and report each loss over those that it has already made anew. `global` then disconnects the nodes in these
%% reports from everyone. So a node that nobody answers closes all of its connections as soon as it loses the first.
%% If it loses none, nothing happens.
-module(cluster_host_outage).
-export([start/1, close/1]).
-export([watch/1]).

%% Together, these are shorter than the time for which the others check a machine before they close its connection.
-define(INTERVAL_MS, 500).
-define(ONE_NODE_MS, 250).
-define(ALL_NODES_MS, 500).

%% Starts a process that ends after the port is closed. It has to be quicker than a handshake.
-spec start(port()) -> pid().
start(Port) ->
    spawn_opt(?MODULE, watch, [Port], [{priority, high}]).

%% Closes connections at once. `erlang:disconnect_node/1` can block `net_kernel` (OTP 29.0.1).
-spec close([node()]) -> ok.
close(Nodes) ->
    [exit(Controller, kill) || {Node, Controller} <- erlang:system_info(dist_ctrl), lists:member(Node, Nodes)],
    ok.

%% A process that hibernates refers to no code. So an upgrade neither waits for it, nor kills it.
watch(Port) ->
    receive _ -> ok after 0 -> ok end,
    case erlang:port_info(Port, id) of
        undefined ->
            ok;
        _ ->
            check(nodes()),
            erlang:send_after(?INTERVAL_MS, self(), due),
            erlang:hibernate(?MODULE, watch, [Port])
    end.

%% Normally, a single ping is enough to show that this node isn't cut off.
check([_, _ | _] = Nodes) ->
    Sample = lists:nth(rand:uniform(length(Nodes)), Nodes),
    with_pings([Sample], fun() -> first_result(?ONE_NODE_MS) =:= silent end) andalso
        with_pings(Nodes, fun() ->
            first_result(?ALL_NODES_MS) =:= silent andalso first_result(infinity) =:= lost andalso close(Nodes)
        end);
check(_) ->
    false.

with_pings(Nodes, Function) ->
    Pings = [spawn_opt(fun() -> exit(ping(Node)) end, [monitor, {priority, high}]) || Node <- Nodes],
    Result = Function(),
    [demonitor(Monitor, [flush]) andalso exit(Pid, kill) || {Pid, Monitor} <- Pings],
    Result.

%% The other node's runtime answers this by itself, however busy its processes are.
ping(Node) ->
    Monitor = monitor(process, {cluster_host_no_such_process, Node}),
    receive
        {'DOWN', Monitor, _, _, noconnection} -> lost;
        {'DOWN', Monitor, _, _, _} -> answered
    end.

first_result(Ms) ->
    receive
        {'DOWN', _, _, _, Result} -> Result
    after Ms -> silent
    end.
