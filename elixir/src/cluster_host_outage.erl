%% Keeps a node that returns from an outage from disconnecting the healthy nodes.
%%
%% The others may have closed their connections to it in the meantime. It would find that out one connection at a
%% time, and report each loss over those that it has already made anew. `global` then disconnects the nodes in these
%% reports from everyone.
%%
%% So connections that went dead together close together. When this node loses one to a machine that the probe has found
%% dead, it closes those to the other such machines, and never one to a node that has answered since.
%% `cluster_host_config:needs_outage_rule/1` decides where this rule applies.
%% It then covers all of the node's visible connections, including those of other topologies.
%%
%% The rule has a price: a node that has been cut off for 2.5 s can lose all its connections if one of its peers exits
%% during the outage. It also leaves a race, in which the returning node's new handshake reveals its first loss, and the
%% new connection then carries the reports of the others. Only `disconnect_after` prevents that.
-module(cluster_host_outage).
-export([start/1, close/1]).
-export([watch/2]).

-include_lib("kernel/include/logger.hrl").

%% Two of these and the probe's 1.5 s are how long it takes to find all machines of an outage dead.
-define(INTERVAL_MS, 500).
%% Wait between two probes of a node that is paused or busy. Each costs its machine a few TCP handshakes.
-define(PROBE_AGAIN_MS, 1000).

%% A check lasts until its node answers, or its connection is lost.
-record(check, {
          node :: node(),
          %% This identifies the connection, so that a new one to the same node is never closed in its place.
          controller :: port() | pid(),
          machine = unknown :: unknown | {dead, Sockets :: [port()]}
         }).


%% Starts a process that ends after the port is closed. It has to be quicker than a handshake.
-spec start(port()) -> pid().
start(Port) ->
    Watcher = spawn_opt(?MODULE, watch, [Port, #{}], [{priority, high}]),
    Watcher ! start,
    Watcher.


%% Closes connections at once. `erlang:disconnect_node/1` can block `net_kernel` (OTP 29.0.1).
-spec close([node()]) -> ok.
close(Nodes) ->
    Controllers = [ Controller || {Node, Controller} <- erlang:system_info(dist_ctrl), lists:member(Node, Nodes) ],
    lists:foreach(fun(Controller) -> exit(Controller, kill) end, Controllers).


%% A process that hibernates refers to no code. So an upgrade neither waits for it, nor kills it.
-spec watch(port(), #{pid() => #check{}}) -> ok.
watch(Port, Checks) ->
    Next = receive Message -> handle(Message, Checks) end,
    case erlang:port_info(Port, id) of
        undefined -> kill(maps:keys(Next));
        _ -> erlang:hibernate(?MODULE, watch, [Port, Next])
    end.


handle(start, Checks) ->
    ok = net_kernel:monitor_nodes(true),
    handle(due, Checks);
handle(due, Checks) ->
    erlang:send_after(?INTERVAL_MS, self(), due),
    maps:merge(Checks, new_checks(nodes(), Checks));
handle({dead, Pid, Sockets}, Checks) when is_map_key(Pid, Checks) ->
    #{Pid := Check} = Checks,
    Checks#{Pid := Check#check{machine = {dead, Sockets}}};
handle({'DOWN', _, process, Pid, _}, Checks) ->
    maps:remove(Pid, Checks);
%% A monitor would show the loss sooner, but `global` has to hear of this one first. Until it does, it reports other
%% losses to this node, whose new handshake may already be under way.
handle({nodedown, Node}, Checks) ->
    Lost = maps:filter(fun(_, Check) -> Check#check.node =:= Node end, Checks),
    Others = maps:without(maps:keys(Lost), Checks),
    kill(maps:keys(Lost)),
    case maps:values(Lost) of
        [#check{machine = {dead, _}}] -> close_dead(Node, Others);
        _ -> Others
    end;
handle(_, Checks) ->
    Checks.


%% With a single connection, there is no other one to close.
new_checks(Nodes, _) when length(Nodes) < 2 ->
    #{};
%% While all is well, a node sends one ping per interval, however large the cluster is.
new_checks(Nodes, Checks) when map_size(Checks) =:= 0 ->
    Sample = lists:nth(rand:uniform(length(Nodes)), Nodes),
    start_checks([Sample], ?INTERVAL_MS);
%% A node has been silent for a whole interval, so others may be too.
new_checks(Nodes, Checks) ->
    Checked = [ Node || #check{node = Node} <- maps:values(Checks) ],
    start_checks(Nodes -- Checked, 0).


start_checks(Nodes, ProbeAfterMs) ->
    Watcher = self(),
    Start = fun(Node, Controller, Started) ->
                    Check = #check{node = Node, controller = Controller},
                    {Pid, _} = spawn_opt(fun() -> check(Watcher, Check, ProbeAfterMs) end, [monitor, {priority, high}]),
                    Started#{Pid => Check}
            end,
    Controllers = maps:with(Nodes, maps:from_list(erlang:system_info(dist_ctrl))),
    maps:fold(Start, #{}, Controllers).


%% An answer to the ping ends this process, whether the probe is still running or not. Only the ping can clear a
%% dead machine, because one that accepts new connections again may well have closed the old one.
check(Watcher, #check{node = Node, controller = Controller}, ProbeAfterMs) ->
    Check = self(),
    spawn_opt(fun() -> ping(Node, Check) end, [link, {priority, high}]),
    timer:sleep(ProbeAfterMs),
    await_death(Node),
    Watcher ! {dead, Check, sockets(Controller)},
    timer:sleep(infinity).


ping(Node, Check) ->
    Monitor = monitor(process, {cluster_host_no_such_process, Node}),
    receive
        %% `nodedown` follows, and ends the check.
        {'DOWN', Monitor, _, _, noconnection} -> ok;
        {'DOWN', Monitor, _, _, _} -> exit(Check, answered)
    end.


%% Silence alone proves nothing. With TLS, a busy node takes seconds to answer.
await_death(Node) ->
    case cluster_host_probe:is_machine_dead(Node) of
        true ->
            ok;
        false ->
            timer:sleep(?PROBE_AGAIN_MS),
            await_death(Node)
    end.


%% If a TLS connection's socket can't be found, killing its controller still closes it.
sockets(Controller) ->
    try
        cluster_host_guard:sockets(Controller)
    catch
        _:_ -> []
    end.


close_dead(Lost, Checks) ->
    Open = erlang:system_info(dist_ctrl),
    IsDead = fun(_, #check{node = Node, controller = Controller, machine = Machine}) ->
                     Machine =/= unknown andalso lists:member({Node, Controller}, Open)
             end,
    Dead = maps:filter(IsDead, Checks),
    lists:foreach(fun reset/1, maps:values(Dead)),
    lists:foreach(fun(#check{node = Node}) -> log(Node, Lost) end, maps:values(Dead)),
    kill(maps:keys(Dead)),
    maps:without(maps:keys(Dead), Checks).


%% With lingering, the kernel would still deliver `global`'s report of the first loss.
reset(#check{controller = Controller, machine = {dead, Sockets}}) ->
    lists:foreach(fun(Socket) -> inet:setopts(Socket, [{linger, {true, 0}}]) end, Sockets),
    kill([Controller | Sockets]).


kill(ProcessesAndPorts) ->
    lists:foreach(fun(It) -> exit(It, kill) end, ProcessesAndPorts).


log(Node, Lost) ->
    Format =
        "cluster-host: connection closed node=~ts lost=~ts "
        "reason=\"it went dead together with a connection that is now lost\"",
    ?LOG_WARNING(Format, [Node, Lost], #{node => atom_to_binary(Node, utf8)}).
