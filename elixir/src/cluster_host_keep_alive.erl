%% Shows cluster-host that this node is not frozen. The server cannot do that, because a busy node, a blocked log or
%% a code upgrade can delay it.
-module(cluster_host_keep_alive).
-export([start/1]).
-export([send/1]).

-define(INTERVAL_MS, 1000).


%% Starts a process that ends after the port is closed.
-spec start(port()) -> pid().
start(Port) ->
    spawn_opt(?MODULE, send, [Port], [{priority, high}]).


%% A process that hibernates refers to no code. So an upgrade neither waits for it, nor kills it.
send(Port) ->
    receive _ -> ok after 0 -> ok end,
    try port_command(Port, <<"{\"type\":\"heartbeat\"}\n">>) of
        true ->
            erlang:send_after(?INTERVAL_MS, self(), due),
            erlang:hibernate(?MODULE, send, [Port])
    catch
        error:badarg -> ok
    end.
