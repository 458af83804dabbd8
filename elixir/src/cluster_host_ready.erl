%% The last child of an application's supervisor. Its node is ready for as long as this process has its registered name.
%%
%% A supervisor starts its last child last and stops it first, so the node is ready only while everything else runs.
-module(cluster_host_ready).
-behaviour(gen_server).

-export([child_spec/1, start_link/1, is_running/0]).
-export([init/1, handle_call/3, handle_cast/2, terminate/2]).

%% Long enough for the other nodes to hear the news, and for typical requests in flight to finish.
-define(GRACE_PERIOD_MS, 1000).
%% The supervisor waits this much longer than the grace period before it kills the child.
-define(SHUTDOWN_MARGIN_MS, 5000).

-type options() :: [{grace_period, non_neg_integer()}].


-spec child_spec(options()) -> supervisor:child_spec().
child_spec(Options) ->
    Shutdown =
        case grace_period(Options) of
            {ok, GracePeriod} -> GracePeriod + ?SHUTDOWN_MARGIN_MS;
            %% `start_link` reports the error.
            error -> ?SHUTDOWN_MARGIN_MS
        end,
    #{id => ?MODULE, start => {?MODULE, start_link, [Options]}, shutdown => Shutdown}.


-spec start_link(options()) -> {ok, pid()} | {error, {invalid_configuration, binary()} | term()}.
start_link(Options) ->
    case {grace_period(Options), whereis(cluster_host_readiness)} of
        {error, _} ->
            invalid(<<"the only option is `grace_period`, a number of milliseconds">>);
        %% Without the option, the other nodes have been sending requests since this node connected.
        {_, undefined} ->
            invalid(<<"it needs a ClusterHost that starts before it and has the option `readiness: true`">>);
        {{ok, GracePeriod}, _} ->
            gen_server:start_link({local, ?MODULE}, ?MODULE, GracePeriod, [])
    end.


-spec is_running() -> boolean().
is_running() ->
    whereis(?MODULE) =/= undefined.


grace_period([]) -> {ok, ?GRACE_PERIOD_MS};
grace_period([{grace_period, Ms}]) when is_integer(Ms), Ms >= 0 -> {ok, Ms};
grace_period(_) -> error.


invalid(Text) ->
    {error, {invalid_configuration, Text}}.


init(GracePeriod) ->
    process_flag(trap_exit, true),
    %% If `ClusterHost` is restarting, it finds this process by its name.
    _ = cluster_host_readiness:child_changed(),
    {ok, GracePeriod}.


handle_call(_, _From, GracePeriod) ->
    {reply, {error, unknown_call}, GracePeriod}.


handle_cast(_, GracePeriod) ->
    {noreply, GracePeriod}.


terminate(_Reason, GracePeriod) ->
    unregister(?MODULE),
    _ = cluster_host_readiness:child_changed(),
    %% A node without peers or clients, as in tests and development, has nobody to wait for.
    (cluster_host_readiness:is_endpoint() orelse nodes() =/= []) andalso timer:sleep(GracePeriod).
