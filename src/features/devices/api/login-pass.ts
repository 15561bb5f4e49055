/** What a built-in login has found out about the secret of a client. A hook that asks `devices.authenticate` SHOULD pass it on. */
export interface LoginPass {
  /** When its secret was issued or rotated. The end of an older secret leaves this client connected. */
  readonly secretSinceMs?: number | undefined;
  /** The client has only the secret of a product. This gives its device a secret of its own, and rejects with a `ClusterError`. */
  readonly enrol?: (device: string, secretName: string) => Promise<string>;
  /** Whether a string shows the secret that the client has logged in with. Such a value is left out of its reports and events. */
  readonly showsSecret?: ((text: string) => boolean) | undefined;
  /** @internal The client is a device, so it gets what the gateway sends it, also on a topic that it shares with others. */
  readonly readsCommands?: true;
  /** @internal For a topic of another device that may be its child: that device, as `product/id`. */
  readonly findChild?: ((topic: string) => string | undefined) | undefined;
  /** When the connection ends, in milliseconds since 1970. */
  readonly untilMs?: number;
}

/** The user of a device of ThingsBoard that has no token yet. */
export const provisionUser = 'provision';

/** The longest life of a connection that may only ask for a secret. */
export const enrolMs = 60_000;
