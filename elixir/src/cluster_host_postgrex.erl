%% Translates the options of libcluster_postgres 0.2, which are those of a connection of Postgrex, to the
%% strategy `postgres`.
-module(cluster_host_postgrex).
-export([translate/2]).

-import(cluster_host_config, [text/1]).

%% Options that are translated, and options of the strategy that stay as they are.
-define(TRANSLATED,
        [channel_name, hostname, port, socket, socket_dir, username, password, database, parameters, ssl, ssl_opts,
         socket_options]).
-define(KEPT,       [cluster, heartbeat_interval, table, sslmode, ca_file, client_cert, client_key]).
%% Options of `ssl` that are translated, or that cannot make the verification of the server stricter.
-define(SSL,
        [verify, cacertfile, cacerts, certfile, keyfile, server_name_indication, customize_hostname_check,
         versions, depth]).


%% Returns the options of the strategy and the keys that have no effect, or the option that only Postgrex can
%% follow.
-spec translate(map(), atom()) -> {run, map(), [term()]} | {delegate, ssl}.
translate(Written, Cookie) ->
    Config = maps:filter(fun(_, Value) -> Value =/= nil end, Written),
    Channel = maps:get(channel_name, Config, re:replace(text(Cookie), "\\W", "_", [global, {return, binary}])),
    Connection = #{
                   url => url(Config),
                   password => password(Config),
                   channel_name => Channel,
                   %% The channel separates the clusters of one database. It can be the cookie, so the table has only a
                   %% short hash of it.
                   cluster => <<"channel-", (binary:encode_hex(binary:part(erlang:md5(text(Channel)), 0, 4)))/binary>>
                  },
    case tls(Config) of
        unsupported ->
            {delegate, ssl};
        Tls ->
            Postgres = maps:merge(maps:merge(Connection, Tls), maps:with(?KEPT, Config)),
            {run, Postgres, maps:keys(maps:without(?TRANSLATED ++ ?KEPT, Config))}
    end.


password(Config) ->
    case option(password, "PGPASSWORD", <<>>, Config) of
        <<>> -> nil;
        Password -> cluster_host_config:exact(Password)
    end.


%% https://www.postgresql.org/docs/current/libpq-connect.html#LIBPQ-CONNSTRING-KEYWORD-VALUE
url(Config) ->
    {Host, Port} = address(Config),
    Parameters = cluster_host_config:table([parameters], maps:get(parameters, Config, [])),
    Settings = [ ["-c ", text(Key), "=", escape(text(Value), "[\\\\ ]")]
                 || {Key, Value} <- maps:to_list(maps:remove(application_name, Parameters)) ],
    Pairs = [{host, Host},
             {port, Port},
             {user, option(username, "PGUSER", os:getenv("USER", ""), Config)},
             {dbname, option(database, "PGDATABASE", "", Config)},
             {application_name, maps:get(application_name, Parameters, "")},
             {options, iolist_to_binary(lists:join(" ", Settings))}],
    iolist_to_binary([ quoted_pair(Key, Value) || {Key, Value} <- Pairs, text(Value) =/= <<>> ]).


quoted_pair(Key, Value) ->
    [text(Key), "='", escape(text(Value), "[\\\\']"), "' "].


%% The socket of PostgreSQL is the file `.s.PGSQL.PORT` in a directory.
address(#{socket := Socket}) ->
    {filename:dirname(text(Socket)), string:trim(filename:extension(text(Socket)), leading, ".")};
address(Config) ->
    Host = maps:get(socket_dir, Config, option(hostname, "PGHOST", "localhost", Config)),
    {Host, option(port, "PGPORT", 5432, Config)}.


option(Key, Variable, Default, Config) ->
    case {Config, os:getenv(Variable)} of
        {#{Key := Value}, _} -> Value;
        {_, false} -> Default;
        {_, Value} -> text(Value)
    end.


escape(Text, Characters) ->
    re:replace(Text, Characters, "\\\\&", [global, {return, binary}]).


%% The server is verified unless the options turn this off.
tls(#{ssl := true} = Config) ->
    tls(#{ssl => maps:get(ssl_opts, Config, [])});
tls(#{ssl := List}) when is_list(List) ->
    Ssl = cluster_host_config:table([ssl], List),
    Mode =
        case Ssl of
            #{verify := verify_none} -> require;
            #{server_name_indication := disable} -> 'verify-ca';
            _ -> 'verify-full'
        end,
    case map_size(maps:without(?SSL, Ssl)) =:= 0 andalso has_authorities(Mode, Ssl) of
        true ->
            Authorities =
                case Mode of
                    require -> nil;
                    _ -> maps:get(cacertfile, Ssl, nil)
                end,
            Certificate = maps:get(certfile, Ssl, nil),
            #{
              sslmode => Mode,
              ca_file => Authorities,
              client_cert => Certificate,
              client_key => maps:get(keyfile, Ssl, Certificate)
             };
        false ->
            unsupported
    end;
tls(_) ->
    #{sslmode => disable}.


%% cluster-host reads CA certificates from a file or from the system, but not from the memory of this node.
%% Without a check of the name, it accepts only a file.
has_authorities(require, _) ->
    true;
has_authorities('verify-ca', Ssl) ->
    is_map_key(cacertfile, Ssl) andalso not is_map_key(cacerts, Ssl);
has_authorities(_, #{cacerts := Certificates}) ->
    try
        Certificates =:= apply(public_key, cacerts_get, [])
    catch
        error:_ -> false
    end;
has_authorities(_, _) ->
    true.
