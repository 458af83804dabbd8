%% Shows whether `disconnect_after` is in effect, and warns about parts of OTP that do not recover from its netsplits.
%%
%% A node is briefly an obstacle while it starts or stops, because it's then connected without a daemon that can vote.
-module(cluster_host_guard_status).
-export([new/0, status/1, is_deciding/1, set_obstacles/3, warn/1]).
-export_type([state/0, status/0]).

-include_lib("kernel/include/logger.hrl").

-type obstacle() :: #{node := node(), reason_code := atom(), reason := binary(), help := binary()}.
-type status() :: #{status := off | in_effect | prevented, obstacles := [obstacle()]}.
%% `off` means that the option is not set. `warned` has the risks that were logged.
-type state() :: off | #{obstacles := [obstacle()], warned := [atom()]}.

-define(GUIDE, "see https://hexdocs.pm/cluster_host/dead-machines.html#what-recovers").


-spec new() -> state().
new() ->
    #{obstacles => obstacles(not_running), warned => []}.


-spec status(state()) -> status().
status(off) -> #{status => off, obstacles => []};
status(#{obstacles := []}) -> #{status => in_effect, obstacles => []};
status(#{obstacles := Obstacles}) -> #{status => prevented, obstacles => Obstacles}.


%% Returns whether the nodes can vote on closing a connection. `unreachable` means that they have voted to keep one.
-spec is_deciding(state()) -> boolean().
is_deciding(off) -> false;
is_deciding(#{obstacles := Obstacles}) -> lists:all(fun(#{reason_code := Code}) -> Code =:= unreachable end, Obstacles).


%% Sets the obstacles that cluster-host has sent. A change is a telemetry event.
-spec set_obstacles([map()] | not_running, pid(), state()) -> state().
set_obstacles(_, _, off) ->
    off;
set_obstacles(Sent, Telemetry, #{obstacles := Before} = State) ->
    Obstacles = obstacles(Sent),
    New = State#{obstacles := Obstacles},
    case Obstacles of
        Before ->
            ok;
        _ ->
            cluster_host_telemetry:notify(Telemetry, disconnect_status, #{obstacles => length(Obstacles)}, status(New))
    end,
    New.


obstacles(not_running) ->
    Reason = <<"its failure detector is starting, has ended or hangs">>,
    Help = <<"if this lasts, see the log of this node">>,
    [#{node => node(), reason_code => not_running, reason => Reason, help => Help}];
obstacles(Sent) ->
    lists:map(fun cluster_host_event:obstacle/1, Sent).


%% Logs each risk once. Mnesia can start at any time, so call this regularly.
-spec warn(state()) -> state().
warn(#{warned := Warned} = State) ->
    New = lists:filter(fun applies/1, [mnesia, distributed] -- Warned),
    lists:foreach(fun log_risk/1, New),
    State#{warned := New ++ Warned}.


log_risk(Risk) ->
    ?LOG_WARNING("cluster-host: disconnect_after ~ts; remove the option, or " ?GUIDE, [harm(Risk)]).


%% The schema is a replicated table too. Without a running Mnesia, the call would read the disk.
applies(mnesia) ->
    try
        is_pid(whereis(mnesia_controller)) andalso length(apply(mnesia, table_info, [schema, all_nodes])) > 1
    catch
        exit:_ -> false
    end;
%% The controller also serves applications that `application:load/2` distributes.
applies(distributed) ->
    is_pid(whereis(dist_ac)) orelse application:get_env(kernel, distributed, []) =/= [].


harm(mnesia) ->
    "can split Mnesia: its replicas stay apart after an outage of seconds, and the repair can lose committed writes";
harm(distributed) ->
    "can duplicate the applications in kernel.distributed: two copies keep running after an outage of seconds".
