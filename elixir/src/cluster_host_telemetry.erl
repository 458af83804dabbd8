%% Passes events to the library `telemetry`, in their order. Its handlers run in a process of their own, so
%% they can call `cluster_host`, and cannot delay it.
-module(cluster_host_telemetry).
-export([start_link/0, notify/2]).
-export([loop/1]).

%% Events that wait for a slow handler. Further ones are dropped.
-define(WAITING_MAX, 10000).

%% Starts the process, which ends with the caller.
-spec start_link() -> pid().
start_link() ->
    _ = code:ensure_loaded(telemetry),
    Server = self(),
    spawn_link(fun() -> loop(monitor(process, Server)) end).

-spec notify(pid(), cluster_host:event()) -> ok.
notify(Pid, #{type := Type, node := Node} = Event) ->
    case process_info(Pid, message_queue_len) of
        {_, Waiting} when Waiting >= ?WAITING_MAX ->
            logger:warning("telemetry event dropped: ~ts of ~ts; a handler of cluster_host does not return", [Type, Node]);
        _ ->
            Pid ! {event, erlang:system_time(), Event},
            ok
    end.

loop(Monitor) ->
    receive
        {event, Time, #{type := Type} = Event} ->
            erlang:function_exported(telemetry, execute, 3) andalso
                apply(telemetry, execute, [[cluster_host, Type], #{system_time => Time}, Event]),
            ?MODULE:loop(Monitor);
        {'DOWN', Monitor, _, _, _} ->
            ok;
        %% A late message for a handler.
        _ ->
            ?MODULE:loop(Monitor)
    end.
