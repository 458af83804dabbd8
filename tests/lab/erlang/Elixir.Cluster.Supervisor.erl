%% Stands in for libcluster's supervisor in netsplits.py, whose nodes run without Elixir.
-module('Elixir.Cluster.Supervisor').
-export([start_link/1, init/1]).

start_link([Topologies, _Options]) ->
    supervisor:start_link(?MODULE, Topologies).

init(Topologies) ->
    {ok, {#{}, [child(Name, maps:from_list(Topology)) || {Name, Topology} <- Topologies]}}.

child(Name, #{strategy := Strategy} = Topology) ->
    #{id => Name, start => {Strategy, start_link, [[Topology#{topology => Name}]]}}.
