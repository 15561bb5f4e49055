/**
 * Fixed limits. They bound the memory that an unknown peer can make this node use, and both sides of a link must have
 * the same ones. Limits that a user may want to change are options.
 */

/** RSocket's frame length field has 24 bits (RSocket 1.0, Framing Protocol). */
export const frameBytesMax = 0xff_ffff;

/**
 * Longest topic or pattern in characters (UTF-16 units): far above real device paths, and small enough to keep many in
 * memory.
 */
export const topicLengthMax = 1024;

/** Maximum number of segments in a topic or pattern. */
export const topicSegmentsMax = 32;

/** Maximum number of `**` in one pattern: each multiplies the time to match by the number of segments. */
export const topicDoubleStarsMax = 3;

/** Maximum number of patterns that the alternatives (`a,b`) of one pattern may expand to. */
export const topicAlternativesMax = 256;

/** Longest node name. */
export const nodeNameBytesMax = 63;

/** Longest service or method name. */
export const serviceNameBytesMax = 128;

/** Maximum number of headers of an event or call. */
export const headersMax = 64;
/** Maximum bytes of all header names and values of an event or call. */
export const headersBytesMax = 8192;

/**
 * Longest metadata of one request or item: eight times the headers of a call, so that route, token and trace of an
 * RSocket client fit. RSocket itself limits only the metadata of one frame, to 16 MiB.
 */
export const metadataBytesMax = 65_536;

/** Longest payload that a link puts together from fragments, unless both sides agreed on another one. */
export const payloadBytesMax = 67_108_864;

/** Largest encoded event, request or response. The rest of a payload is reserved for the data that accompanies it. */
export const eventBytesMax: number = payloadBytesMax - 4_194_304;

/** Longest payload from a peer that has logged in with an account. It fits the largest record of a stream. */
export const accountPayloadBytesMax = 18_874_368;

/**
 * Maximum estimated heap size of the objects, fields and items of one value from outside the cluster. The contents of
 * strings and byte arrays do not count. A value is decoded in one step, whose time depends mostly on this size.
 */
export const partsBytesMax = 33_554_432;

/**
 * Maximum number of subscription groups on one node that can receive the same event or request. Further groups get
 * nothing.
 */
export const receivingGroupsMax = 4096;

/** Longest lifetime of an event and longest wait for a response: the limit of one Node timer, almost 25 days. */
export const waitMaxMs = 0x7fff_ffff;

/** Largest metadata of a member. Gossip carries only its hash. */
export const memberMetadataBytesMax = 65_536;

/** Largest user message that gossip can spread. Two fit into a datagram. */
export const spreadBytesMax = 512;
/** Longest topic of a program's message in gossip. */
export const spreadTopicBytesMax = 64;

/** Largest gossip datagram: an Ethernet frame without IPv6 and UDP headers, and with some space for tunnels. */
export const datagramBytesMax = 1400;

/** The version byte that begins every datagram, handshake message and event batch of this build. */
export const wireVersion = 1;
/** The lowest wire version that this build understands. */
export const wireVersionMin = 1;

/** The lowest and the highest wire version of a node. Two nodes use the highest that both have. */
export interface WireVersions {
  readonly min: number;
  readonly max: number;
}

/**
 * Time for which a change of the configuration must persist before stored data is deleted because of it. For example,
 * an ACL file can be briefly empty while it is rewritten, which must not end the stored sessions of its users.
 * Rewriting a file, or applying and rolling back a change, takes less than this.
 */
export const settleMs = 30_000;

/**
 * Maximum number of segments in all patterns of a tenant's new rule or stream, with alternatives expanded. A node
 * subscribes to them in one step.
 */
export const tenantSegmentsMax = 4096;
