%% The application. Starts the cluster if the application environment has topologies, seeds or a query.
-module(cluster_host_app).
-behaviour(application).
-behaviour(supervisor).
-export([start/2, stop/1, init/1]).


start(_Type, _Args) ->
    supervisor:start_link(?MODULE, []).


stop(_State) ->
    ok.


init([]) ->
    Options = application:get_all_env(cluster_host),
    Children =
        case cluster_host_config:has_source(Options) of
            true -> [cluster_host:child_spec(Options)];
            false -> []
        end,
    {ok, {#{}, Children}}.
