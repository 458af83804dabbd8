%% Hides a value from `sys:get_status`, from crash reports and from the reports of supervisors, which show
%% only `#Fun<...>`.
%%
%% A function is valid only while its module is unchanged. This one belongs to `erl_eval`, so it survives each upgrade
%% of the package.
-module(cluster_host_secret).
-export([hide/1, reveal/1]).
-export_type([hidden/1]).

-type hidden(Value) :: fun(() -> Value).


-spec hide(Value) -> hidden(Value).
hide(Value) ->
    Line = erl_anno:new(0),
    Expression = {'fun', Line, {clauses, [{clause, Line, [], [], [{var, Line, 'Value'}]}]}},
    {value, Hidden, _} = erl_eval:expr(Expression, erl_eval:add_binding('Value', Value, erl_eval:new_bindings())),
    Hidden.


%% A value that is not hidden is returned as it is.
-spec reveal(hidden(Value) | Value) -> Value.
reveal(Hidden) when is_function(Hidden, 0) -> Hidden();
reveal(Value) -> Value.
