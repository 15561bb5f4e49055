/** The scope of each option of mosquitto 2, and the reasons why some options have no counterpart. */

const toSet = (names: string): ReadonlySet<string> => new Set(names.trim().split(/\s+/));

/** Options of the last `listener`. */
export const listenerOptions: ReadonlySet<string> = toSet(`
  bind_interface cafile capath certfile ciphers ciphers_tls1.3 crlfile dhparamfile http_dir keyfile max_connections max_qos max_topic_alias
  mount_point protocol psk_hint require_certificate socket_domain tls_engine tls_engine_kpass_sha1 tls_keyform tls_version
  use_identity_as_username use_subject_as_username use_username_as_clientid`);

/** Options that belong to the last `listener` if `per_listener_settings` is on, and otherwise to all listeners. */
export const accessOptions: ReadonlySet<string> = toSet(`
  acl_file allow_anonymous allow_zero_length_clientid auth_plugin password_file plugin psk_file`);

const bridgeOptions = toSet(`
  address addresses cleansession clientid idle_timeout keepalive_interval local_cleansession local_clientid local_password local_username
  notification_topic notifications notifications_local_only password remote_clientid remote_password remote_username restart_timeout round_robin
  start_type threshold topic try_private username`);

/** True if an option belongs to the last `connection`. */
export function isBridgeOption(option: string): boolean {
  return option.startsWith('bridge_') || bridgeOptions.has(option);
}

const reasons: readonly (readonly [RegExp, string])[] = [
  [/^(?:pid_file|user)$/, 'the service manager does this'],
  [/^log_|^websockets_log_level$/, 'the node writes its log on standard error'],
  [/^autosave_|^persistence_(?:file|location)$/, 'the node stores each change immediately, in its own data directory'],
  [/^set_tcp_nodelay$/, 'it is always on'],
  [/^memory_limit$/, 'set --max-old-space-size of Node.js; near that limit the node refuses new work'],
  [/^max_inflight_bytes$/, 'only the number of messages in flight has a limit'],
  [/^(?:ciphers|dhparamfile|tls_|bridge_tls_version)/, 'TLS 1.2 and 1.3 run with the settings of Node.js'],
  [/^(?:auth_plugin|auth_opt_|plugin|global_plugin)/, 'plugins do not run here; see the logins jwt, http and sql'],
  [/^psk_/, 'TLS with pre-shared keys is not available'],
  [/^clientid_prefixes$/, 'CLIENTS WITH OTHER IDS ARE NOW ADMITTED; see the option clientIds'],
  [/^use_username_as_clientid$/, 'CLIENTS NOW CHOOSE THEIR IDS, also for %c in an ACL; see the option clientIds'],
  [/^auto_id_prefix$/, 'assigned ids begin with auto-'],
  [/^include_dir$/, 'mosquitto reads it only in the main file'],
  [/^http_dir$/, 'the broker serves no files'],
  [/^local_/, 'a bridge needs no login at its own node'],
  [/^notification/, 'a bridge publishes no state; see scalebus bridge ls, and the field will'],
  [/^(?:start_type|idle_timeout|threshold)$/, 'a bridge is always connected unless it is paused'],
  [/^round_robin$/, 'a bridge always prefers its first server'],
  [/^bridge_capath$/, 'the bridge trusts the authorities of Node.js; give others as one file in tls.ca'],
  [/^bridge_/, 'bridges have no such setting'],
  [
    /^(?:allow_duplicate_messages|check_retain_source|upgrade_outgoing_qos|websockets_headers_size|capath)$/,
    'the broker has no such setting',
  ],
];

/** Returns why an option that was not converted is skipped, or `undefined` if the option is unknown. */
export function findReason(option: string): string | undefined {
  return reasons.find(([names]) => names.test(option))?.[1];
}
