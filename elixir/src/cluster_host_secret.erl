%% Hides a value from `sys:get_status`, from crash reports and from the reports of supervisors, which show
%% only `#Fun<...>`.
%%
%% A function is valid only while its module is unchanged. So this module contains nothing else, and survives
%% code upgrades.
-module(cluster_host_secret).
-export([hide/1, reveal/1]).
-export_type([hidden/1]).

-type hidden(Value) :: fun(() -> Value).

-spec hide(Value) -> hidden(Value).
hide(Value) -> fun() -> Value end.

%% A value that is not hidden is returned as it is.
-spec reveal(hidden(Value) | Value) -> Value.
reveal(Hidden) when is_function(Hidden, 0) -> Hidden();
reveal(Value) -> Value.
