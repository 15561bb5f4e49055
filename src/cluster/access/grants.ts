/**
 * The vocabulary of authorization for a *principal*, an authenticated caller from outside the cluster. An *action* is
 * what it attempts, such as `publish`, and the *subject* is what it attempts it on, such as a topic. A *grant* is a
 * predicate that decides on the subjects of one action. Each kind of login supplies its grants, and `Principal.allows`
 * evaluates them.
 *
 * An *edge* is a node or cluster in another place that connects with an account. A *worker* is a program that takes
 * work from a node over HTTP.
 */

/** A device, with its product and id as separate strings. */
export interface NamedDevice {
  readonly product: string;
  readonly id: string;
}

/** Maps each action that a principal can attempt to the type of its subject. Bus topics are in normal form. */
export interface Subjects {
  readonly publish: string;
  /** Subscribe to the events of a topic. */
  readonly subscribe: string;
  /** Receive one event. For an alarm, the value determines which device it belongs to. */
  readonly receive: { readonly topic: string; readonly value: unknown };
  readonly request: string;
  /** Respond to requests on a topic. */
  readonly answer: string;
  readonly call: string;
  /** Offer the named service, as an edge does. */
  readonly serve: string;
  /** Read the named stream. */
  readonly follow: string;
  /** Append to the named stream. */
  readonly append: string;
  /** Start or look up a run of the named job. */
  readonly start: string;
  /** Take runs of the named job as a worker. */
  readonly work: string;
  /** Join the consumer `stream/consumer`. */
  readonly consume: string;
  /**
   * Serve a service as a worker. Callers treat the worker's instance like one that runs on a node. With `serve`, they
   * do not.
   */
  readonly provide: string;
  /** Join the named bus group. */
  readonly join: string;
  /** View the named console area. */
  readonly view: string;
  /** View and change the named console area. */
  readonly manage: string;
  /** Act as the named edge. */
  readonly edge: string;
  /** Publish over the link of an edge. Unlike `publish`, this includes the status events of the edge's own nodes. */
  readonly 'edge-publish': string;
  /**
   * Store a record in a stream that collects events from this principal, usually an edge. `isAskedFor` is true
   * if the stream's configuration names the topic explicitly, and not only by wildcards. `value` is needed only for an
   * alarm.
   */
  readonly record: { readonly topic: string; readonly isAskedFor: boolean; readonly value?: unknown };
  /** Send messages on behalf of a device. */
  readonly speak: NamedDevice;
  /**
   * Become the connection of a device, by subscribing to the topics on which that device gets its commands. `topics`
   * are the MQTT topics on which the device would publish.
   */
  readonly 'take-over': { readonly device: NamedDevice; readonly topics: readonly string[] };
  /** Own the session of this client id, which locks other users out of it. */
  readonly 'mqtt-session': string;
  readonly 'mqtt-publish': string;
  readonly 'mqtt-subscribe': { readonly filter: string; readonly group: string | undefined };
  readonly 'mqtt-read': string;
}

/** An operation that needs authorization. */
export type Action = keyof Subjects;

/**
 * The predicates with which a login allows each action. A missing action is refused. The functions MUST be fast and
 * MUST NOT throw.
 */
export type Grants = { readonly [A in Action]?: ((subject: Subjects[A]) => boolean) | undefined };

/** A grant that allows every subject. */
export function always(): boolean {
  return true;
}

/**
 * Builds the two grants with which a login acts for a device. If the login has a list of devices, the argument `speak`
 * checks that list, and decides both grants.
 *
 * Otherwise the login may act for any device on whose topics it may publish. Every message must pass `mqtt-publish`
 * anyway, so the grant `speak` allows everything. But a client that only subscribes publishes nothing, so the grant
 * `take-over` checks the device's topics with `mayPublish` in advance.
 */
export function deviceGrants(
  speak: Grants['speak'],
  mayPublish: Grants['mqtt-publish'],
): Pick<Grants, 'speak' | 'take-over'> {
  if (speak !== undefined) return { speak, 'take-over': ({ device }) => speak(device) };
  return { speak: always, 'take-over': mayPublish && (({ topics }) => topics.some((topic) => mayPublish(topic))) };
}
