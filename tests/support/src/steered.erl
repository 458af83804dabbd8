%% Lets a test control the node that this module runs in. Each line of standard input is an expression that
%% ends with a full stop. The node prints its value as `= VALUE`, or an error as `! ERROR`. In between, it
%% prints the nodes that are connected and disconnected: `+ TYPE NODE` and `- TYPE NODE REASON`. All other
%% lines are the log of the node.
%%
%% The node ends when its standard input is closed.
-module(steered).
-export([start/0, gossip/2, send_heartbeats/2, traffic/0, await_messages/1]).

start() ->
    spawn(fun() ->
        ok = net_kernel:monitor_nodes(true, [{node_type, all}, nodedown_reason]),
        print("= ready", []),
        report_nodes()
    end),
    spawn(fun read_commands/0).

report_nodes() ->
    receive
        {nodeup, Node, Info} -> print("+ ~s ~ts", [proplists:get_value(node_type, Info), Node]);
        {nodedown, Node, Info} ->
            Reason = proplists:get_value(nodedown_reason, Info),
            print("- ~s ~ts ~0tp", [proplists:get_value(node_type, Info), Node, Reason])
    end,
    report_nodes().

%% Reads standard input through a port, because the node runs with -noinput: if OTP reads a line, it delays
%% all output.
read_commands() ->
    Input = open_port({fd, 0, 0}, [in, eof, binary, {line, 100000}]),
    read_commands(Input).

read_commands(Input) ->
    receive
        {Input, {data, {eol, Line}}} -> evaluate(unicode:characters_to_list(Line)), read_commands(Input);
        {Input, eof} -> erlang:halt(0, [{flush, false}])
    end.

evaluate(Line) ->
    try
        {ok, Tokens, _} = erl_scan:string(Line),
        {ok, Expressions} = erl_parse:parse_exprs(Tokens),
        {value, Value, _} = erl_eval:exprs(Expressions, erl_eval:new_bindings()),
        print("= ~0tp", [Value])
    catch
        Class:Reason -> print("! ~0tp", [{Class, Reason}])
    end.

%% Connects to the senders of heartbeats and prints log lines, like Cluster.Strategy.Gossip of libcluster. It
%% sends no heartbeats, so all connections are made by this node.
gossip(Port, Group) ->
    Caller = self(),
    spawn(fun() ->
        Loopback = {127, 0, 0, 1},
        {ok, Socket} = gen_udp:open(Port, [
            binary, {active, true}, {ip, {0, 0, 0, 0}}, {reuseaddr, true},
            {multicast_if, Loopback}, {add_membership, {Group, Loopback}}
        ]),
        Caller ! listening,
        listen(Socket)
    end),
    receive listening -> ok end.

listen(Socket) ->
    receive
        {udp, Socket, _, _, <<"heartbeat::", Bytes/binary>>} ->
            case binary_to_term(Bytes) of
                #{node := Node} -> connect(Node, lists:member(Node, [node() | nodes(connected)]));
                _ -> ok
            end;
        _ -> ok
    end,
    listen(Socket).

connect(_, true) -> ok;
connect(Node, false) ->
    case net_kernel:connect_node(Node) of
        true -> print("connected to ~ts", [Node]);
        _ -> print("unable to connect to ~ts", [Node])
    end.

%% Sends heartbeats like libcluster: one immediately, and then after random times.
send_heartbeats(Port, Group) ->
    spawn(fun() ->
        {ok, Socket} = gen_udp:open(0, [binary, {multicast_if, {127, 0, 0, 1}}, {multicast_loop, true}]),
        send_heartbeats(Socket, Port, Group)
    end),
    ok.

send_heartbeats(Socket, Port, Group) ->
    Heartbeat = <<"heartbeat::", (term_to_binary(#{node => node()}))/binary>>,
    ok = gen_udp:send(Socket, Group, Port, Heartbeat),
    timer:sleep(rand:uniform(5000)),
    send_heartbeats(Socket, Port, Group).

%% Starts to send numbered messages to all connected nodes, and to count the messages of each of them.
traffic() ->
    Caller = self(),
    spawn(fun() ->
        register(traffic, self()),
        Caller ! registered,
        {ok, _} = timer:send_interval(5, send),
        count_messages(0, #{}, 0)
    end),
    receive registered -> ok end.

%% Waits for this number of additional messages from each connected node. Returns the number of these nodes,
%% and the number of lost messages so far.
await_messages(More) -> await_messages(More, element(1, received())).

await_messages(More, Before) ->
    {Received, Missing} = received(),
    Enough = fun(Node) -> maps:get(Node, Received, 0) >= maps:get(Node, Before, 0) + More end,
    case lists:all(Enough, nodes()) of
        true -> {length(nodes()), Missing};
        false -> timer:sleep(5), await_messages(More, Before)
    end.

received() ->
    traffic ! {received, self()},
    receive {received, Received, Missing} -> {Received, Missing} end.

count_messages(Sent, Received, Missing) ->
    receive
        send ->
            [{traffic, Node} ! {number, node(), Sent} || Node <- nodes()],
            count_messages(Sent + 1, Received, Missing);
        {number, Node, Number} ->
            {Count, Expected} = maps:get(Node, Received, {0, Number}),
            count_messages(Sent, Received#{Node => {Count + 1, Number + 1}}, Missing + abs(Number - Expected));
        {received, Caller} ->
            Caller ! {received, maps:map(fun(_, {Count, _}) -> Count end, Received), Missing},
            count_messages(Sent, Received, Missing)
    end.

print(Format, Values) -> io:format(Format ++ "\n", Values).
