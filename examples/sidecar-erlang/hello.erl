%% Service that prints which nodes connect to it. It has no code for clustering.
-module(hello).
-export([start/0]).

start() ->
    spawn(fun() ->
        ok = net_kernel:monitor_nodes(true),
        %% Some nodes may already be connected.
        [greet(Node) || Node <- nodes()],
        loop()
    end).

greet(Node) -> io:format("~s: hello ~s~n", [node(), Node]).

loop() ->
    receive
        {nodeup, Node} -> greet(Node);
        {nodedown, Node} -> io:format("~s: lost ~s~n", [node(), Node])
    end,
    loop().
