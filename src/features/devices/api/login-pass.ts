/**
 * Information from a built-in login about the secret of a client. A hook that calls `devices.authenticate` SHOULD pass
 * it on.
 */
export interface LoginPass {
  /** When the client's secret was issued or rotated. The expiry of an older secret does not disconnect this client. */
  readonly secretSinceMs?: number | undefined;
  /**
   * Present if the client has only the secret of a product. Issues its device a secret of its own. Rejects with a
   * `ClusterError`.
   */
  readonly enrol?: (device: string, secretName: string) => Promise<string>;
  /**
   * Checks whether a string reveals the secret that the client logged in with. Such values are omitted from its reports
   * and events.
   */
  readonly showsSecret?: ((text: string) => boolean) | undefined;
  /**
   * @internal The client is a device, so it receives what the gateway sends it, even on a topic that it shares with
   * other devices.
   */
  readonly readsCommands?: true;
  /**
   * @internal If the topic belongs to another device that may be a child of this one, returns that device as
   * `product/id`.
   */
  readonly findChild?: ((topic: string) => string | undefined) | undefined;
  /** When the connection ends, in milliseconds since 1970. */
  readonly untilMs?: number;
}

/** User name of a ThingsBoard device that has no token yet. */
export const provisionUser = 'provision';

/** Maximum lifetime of a connection that may only request a secret. */
export const enrolMs = 60_000;
