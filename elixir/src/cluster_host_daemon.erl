%% One run of the daemon: its port, and all the work that ends with it. Only the server `cluster_host` calls this.
-module(cluster_host_daemon).

-export([environment/1, open/3, port/1, is_outdated/1, leave/1, kill/1, close/2]).
-export([send/2, read/2, ping/1, handle_pong/1, unanswered_ticks/1]).
-export([ask/4, answer/3, update/3, take_update/1]).
-export([add_request/3, has_request/2, take_request/2, cancel_request/2]).
-export_type([daemon/0]).

%% Longest piece of a line that the port delivers.
-define(LINE_BYTES, 65536).
%% Time limit for sending the leave message.
-define(LEAVE_MS_MAX, 4000).
%% Callers of `explain` and `command` that wait for an answer. Earlier ones have exceeded their time limit.
-define(ASKING_MAX, 100).

%% What a daemon was started with: the cookie, if its configuration contains it, and the directory of this version of
%% the package.
-type environment() :: {cluster_host_secret:hidden(atom()) | undefined, file:filename() | {error, bad_name}}.
%% What an answer is about: the node's name for `explain`, and the message's ID for `command`.
-type question() :: binary() | pos_integer().

%% For hot upgrades, `cluster_host:code_change/3` must convert each change of this record, in both directions.
-record(daemon, {
          port :: port(),
          environment :: environment(),
          %% Beginning of an incomplete line.
          line = [] :: iodata(),
          %% Pings since the last answer. The server sends one with each tick.
          unanswered_ticks = 0 :: non_neg_integer(),
          %% The daemon's requests, by the processes that carry them out.
          requests = #{} :: #{pid() => map()},
          %% Callers of `explain` and `command`, newest first.
          asking = [] :: [{question(), gen_server:from()}],
          %% Changes of this node without an answer, oldest first. Each caller waits for its answer.
          updating = [] :: [{map(), gen_server:from()}]
         }).

-type daemon() :: #daemon{}.


-spec environment(map()) -> environment().
environment(Options) ->
    Cookie =
        case cluster_host_config:uses_cookie(Options) of
            true -> cluster_host_secret:hide(erlang:get_cookie());
            false -> undefined
        end,
    {Cookie, code:lib_dir(cluster_host)}.


%% Starts the program. It fails as `open_port/2` does.
-spec open(file:filename_all(), [string() | binary()], environment()) -> daemon().
open(Program, Arguments, Environment) ->
    %% Without limits, sending neither waits nor loses a message. The queue ends with a daemon that hangs.
    Unlimited = [{busy_limits_port, disabled}, {busy_limits_msgq, disabled}],
    Settings = [{args, Arguments}, {line, ?LINE_BYTES}, binary, exit_status | Unlimited],
    #daemon{port = open_port({spawn_executable, Program}, Settings), environment = Environment}.


-spec port(daemon()) -> port().
port(#daemon{port = Port}) ->
    Port.


%% Whether the daemon has an old cookie, or is the program from before an upgrade of the package.
-spec is_outdated(daemon()) -> boolean().
is_outdated(#daemon{environment = {Cookie, Directory}}) ->
    HasCookie = Cookie =:= undefined orelse cluster_host_secret:reveal(Cookie) =:= erlang:get_cookie(),
    not (HasCookie andalso lists:member(code:lib_dir(cluster_host), [Directory, {error, bad_name}])).


%% Has the daemon say goodbye to the cluster, and waits until it has exited.
-spec leave(daemon()) -> ok.
leave(#daemon{port = Port} = Daemon) ->
    send(#{type => leave}, Daemon),
    receive
        {Port, {exit_status, _}} -> ok
    after
        ?LEAVE_MS_MAX ->
            kill(Daemon)
    end.


%% The program of a port leads a process group. The group also contains cluster-host if the program is a script.
-spec kill(daemon()) -> ok.
kill(#daemon{port = Port}) ->
    case erlang:port_info(Port, os_pid) of
        {os_pid, Pid} -> os:cmd("kill -s KILL -- -" ++ integer_to_list(Pid));
        undefined -> ok
    end,
    ok.


%% Closes the daemon's standard input, which makes it exit. Its requests end, and waiting callers get `Reason`.
-spec close(binary(), daemon()) -> ok.
close(Reason, #daemon{port = Port, requests = Requests, asking = Asking, updating = Updating}) ->
    try port_close(Port) catch error:badarg -> false end,
    lists:foreach(fun(Pid) -> exit(Pid, kill) end, maps:keys(Requests)),
    reply_to_all(Asking, Reason),
    reply_to_all(Updating, {error, Reason}).


-spec send(map(), daemon()) -> boolean().
send(Message, #daemon{port = Port}) ->
    try
        port_command(Port, [cluster_host_json:encode(Message), $\n])
    catch
        %% The port has ended, and its last message is on the way.
        error:badarg -> false
    end.


%% Takes in a piece of the daemon's output, and returns the line that it completes.
-spec read({eol | noeol, binary()}, daemon()) -> {binary() | incomplete, daemon()}.
read({noeol, Part}, #daemon{line = Line} = Daemon) ->
    {incomplete, Daemon#daemon{line = [Line | Part]}};
read({eol, Part}, #daemon{line = Line} = Daemon) ->
    {iolist_to_binary([Line | Part]), Daemon#daemon{line = []}}.


-spec ping(daemon()) -> daemon().
ping(#daemon{unanswered_ticks = Ticks} = Daemon) ->
    send(#{type => ping}, Daemon),
    Daemon#daemon{unanswered_ticks = Ticks + 1}.


-spec handle_pong(daemon()) -> daemon().
handle_pong(Daemon) ->
    Daemon#daemon{unanswered_ticks = 0}.


-spec unanswered_ticks(daemon()) -> non_neg_integer().
unanswered_ticks(#daemon{unanswered_ticks = Ticks}) ->
    Ticks.


%% Sends a message, and remembers who waits for its answer.
-spec ask(map(), question(), gen_server:from(), daemon()) -> daemon().
ask(Message, Question, From, #daemon{asking = Asking} = Daemon) ->
    send(Message, Daemon),
    Daemon#daemon{asking = lists:sublist([{Question, From} | Asking], ?ASKING_MAX)}.


%% Passes an answer on to all who have asked the question.
-spec answer(question(), term(), daemon()) -> daemon().
answer(Question, Answer, #daemon{asking = Asking} = Daemon) ->
    {Answered, Others} = lists:partition(fun({Asked, _}) -> Asked =:= Question end, Asking),
    reply_to_all(Answered, Answer),
    Daemon#daemon{asking = Others}.


%% Sends a change of this node, such as a drain. The daemon answers these in order.
-spec update(map(), gen_server:from(), daemon()) -> daemon().
update(Update, From, #daemon{updating = Updating} = Daemon) ->
    send(#{type => update, update => Update}, Daemon),
    Daemon#daemon{updating = Updating ++ [{Update, From}]}.


%% Takes out the change that the daemon has just answered, with its caller.
-spec take_update(daemon()) -> {map(), gen_server:from(), daemon()} | error.
take_update(#daemon{updating = [{Update, From} | Later]} = Daemon) ->
    {Update, From, Daemon#daemon{updating = Later}};
take_update(#daemon{updating = []}) ->
    error.


-spec add_request(pid(), map(), daemon()) -> daemon().
add_request(Pid, Request, #daemon{requests = Requests} = Daemon) ->
    Daemon#daemon{requests = Requests#{Pid => Request}}.


-spec has_request(pid(), daemon()) -> boolean().
has_request(Pid, #daemon{requests = Requests}) ->
    is_map_key(Pid, Requests).


-spec take_request(pid(), daemon()) -> {map(), daemon()} | error.
take_request(Pid, #daemon{requests = Requests} = Daemon) ->
    case maps:take(Pid, Requests) of
        {Request, Others} -> {Request, Daemon#daemon{requests = Others}};
        error -> error
    end.


%% Kills the process that carries out the request with this ID.
-spec cancel_request(term(), daemon()) -> daemon().
cancel_request(Id, #daemon{requests = Requests} = Daemon) ->
    Cancelled = [ Pid || {Pid, #{<<"id">> := Other}} <- maps:to_list(Requests), Other =:= Id ],
    lists:foreach(fun(Pid) -> exit(Pid, kill) end, Cancelled),
    Daemon#daemon{requests = maps:without(Cancelled, Requests)}.


-spec reply_to_all([{term(), gen_server:from()}], term()) -> ok.
reply_to_all(Waiting, Reply) ->
    lists:foreach(fun({_, From}) -> gen_server:reply(From, Reply) end, Waiting).
