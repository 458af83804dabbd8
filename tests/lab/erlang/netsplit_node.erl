%% An Erlang node of netsplits.py. It evaluates each line `ID EXPRESSIONS` of its standard input, and prints
%% `reply ID RESULT`. It also prints `nodedown NODE REASON` for Erlang's message, and `node_down NODE` for the package's. `dropped NODE`
%% means that the source no longer lists a node.
-module(netsplit_node).
-export([main/0, join/2, is_member/1, join_without_package/1, join_with_libcluster/2, send/2, is_complete/1, uses_global/0, daemon/0]).
-export([keep_busy/2]).

main() ->
    register(sink, spawn(fun Drain() -> receive _ -> Drain() end end)),
    spawn(fun() -> net_kernel:monitor_nodes(true, [nodedown_reason]), print_losses() end),
    read().

read() ->
    case io:get_line("") of
        eof ->
            halt();
        {error, terminated} ->
            ok;
        Line ->
            [Id, Text] = string:split(string:trim(Line), " "),
            spawn(fun() -> io:format(user, "reply ~s ~0tp~n", [Id, try evaluate(Text) catch _:Reason -> Reason end]) end),
            read()
    end.

evaluate(Text) ->
    {ok, Tokens, _} = erl_scan:string(Text ++ "."),
    {ok, Expressions} = erl_parse:parse_exprs(Tokens),
    element(2, erl_eval:exprs(Expressions, [])).

print_losses() ->
    receive
        {nodedown, Node, Info} -> io:format(user, "nodedown ~s ~0tp~n", [Node, Info]);
        {cluster_host, #{type := Type, node := Node} = Event} ->
            Type =:= node_down andalso io:format(user, "node_down ~s~n", [Node]),
            [io:format(user, "dropped ~s~n", [Node]) || #{member := #{topologies := [#{removed_at := At}]}} <- [Event], At =/= nil];
        _ -> ok
    end,
    print_losses().

%% Starts the package with options of the failure detector, and with the options of a source.
join(Detector, Source) ->
    ok = application:set_env([{cluster_host, [{failure_detector, Detector} | Source]}], [{persistent, true}]),
    {ok, _} = application:ensure_all_started(cluster_host),
    spawn(fun() -> cluster_host:subscribe(), print_losses() end),
    true.

%% Returns whether a node is a member.
is_member(Node) ->
    lists:member(Node, [Name || #{name := Name} <- cluster_host:members()]).

%% Connects the nodes again and again, as the strategies of libcluster do.
join_without_package(Nodes) ->
    spawn(fun Connect() -> [net_kernel:connect_node(Node) || Node <- Nodes], timer:sleep(1000), Connect() end),
    true.

%% Runs a strategy as libcluster does, with Erlang's own functions. So it disconnects a node as soon as it drops it.
join_with_libcluster(Strategy, Config) ->
    Functions = #{connect => {net_kernel, connect_node, []}, disconnect => {erlang, disconnect_node, []}, list_nodes => {erlang, nodes, [connected]}},
    {ok, Pid} = Strategy:start_link([Functions#{config => Config}]),
    unlink(Pid).

%% Sends messages of this size to each node, connected or not. Each direction changes its pace, so that the timers
%% of TCP differ.
send(Nodes, Bytes) ->
    Pace = fun() -> lists:nth(rand:uniform(3), [50, 300, 1000]) end,
    Send = fun Send(Node, Ms) ->
        {sink, Node} ! <<0:Bytes/unit:8>>,
        timer:sleep(rand:uniform(Ms)),
        Send(Node, case rand:uniform(20000) < Ms of true -> Pace(); false -> Ms end)
    end,
    [spawn(fun() -> Send(Node, Pace()) end) || Node <- Nodes -- [node()]],
    true.

%% Fills the run queue with processes that compute for this long.
keep_busy(Processes, Ms) ->
    %% Otherwise, the first workers would hold up the start of the others.
    process_flag(priority, high),
    Until = os:system_time(millisecond) + Ms,
    Work = fun Work() -> os:system_time(millisecond) < Until andalso Work() end,
    lists:foreach(fun(_) -> spawn(Work) end, lists:seq(1, Processes)).

%% Returns whether all other nodes are connected, and answer.
is_complete(Count) ->
    Nodes = nodes(),
    length(Nodes) =:= Count - 1 andalso erpc:multicall(Nodes, erlang, node, [], 1000) =:= [{ok, Node} || Node <- Nodes].

%% Returns whether `global` registers a name on all nodes.
uses_global() ->
    {Name, Nodes} = {make_ref(), nodes()},
    global:sync() =:= ok andalso global:register_name(Name, self()) =:= yes andalso
        erpc:multicall(Nodes, global, whereis_name, [Name]) =:= [{ok, self()} || _ <- Nodes].

%% Returns the process ID of cluster-host.
daemon() ->
    Ports = [erlang:port_info(Port) || Port <- erlang:ports()],
    hd([Pid || [_ | _] = Info <- Ports, lists:suffix("cluster-host", proplists:get_value(name, Info)), {os_pid, Pid} <- Info]).
