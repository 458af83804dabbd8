%% Passes events to the library `telemetry`, in their order. Its handlers run in a process of their own, so
%% they can call `cluster_host`, and cannot delay it.
-module(cluster_host_telemetry).
-export([start_link/0, notify/4]).
-export([loop/1]).

-include_lib("kernel/include/logger.hrl").

%% Events that wait for a slow handler. Further ones are dropped.
-define(WAITING_MAX, 10000).


%% Starts the process, which ends with the caller.
-spec start_link() -> pid().
start_link() ->
    Server = self(),
    spawn_link(fun() -> loop(monitor(process, Server)) end).


%% Emits `[cluster_host, Name]`. It adds the measurement `system_time`.
-spec notify(pid(), atom(), map(), map()) -> ok.
notify(Pid, Name, Measurements, Metadata) ->
    case process_info(Pid, message_queue_len) of
        {_, Waiting} when Waiting >= ?WAITING_MAX ->
            ?LOG_WARNING("telemetry event dropped: ~ts; a handler of cluster_host does not return", [Name]);
        _ ->
            Pid ! {event, Name, Measurements#{system_time => erlang:system_time()}, Metadata},
            ok
    end.


loop(Monitor) ->
    receive
        {event, Name, Measurements, Metadata} ->
            case erlang:function_exported(telemetry, execute, 3) of
                true -> apply(telemetry, execute, [[cluster_host, Name], Measurements, Metadata]);
                false -> ok
            end,
            ?MODULE:loop(Monitor);
        {'DOWN', Monitor, _, _, _} ->
            ok;
        %% A late message for a handler.
        _ ->
            ?MODULE:loop(Monitor)
    %% A process that waits in this module would keep its old code in use after an upgrade.
    after
        0 ->
            erlang:hibernate(?MODULE, loop, [Monitor])
    end.
