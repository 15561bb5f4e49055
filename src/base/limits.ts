/**
 * Fixed limits. They bound the memory that an unknown peer can make this node use, and both sides of a link must have the same ones.
 * Limits that a user may want to change are options.
 */

/** RSocket's frame length field has 24 bits (RSocket 1.0, Framing Protocol). */
export const frameBytesMax = 0xff_ffff;

/** Longest topic or pattern in characters (UTF-16 units): far above real device paths, and small enough to keep many in memory. */
export const topicLengthMax = 1024;

/** Most segments of a topic or pattern. */
export const topicSegmentsMax = 32;

/** Most `**` in one pattern: each multiplies the time to match by the number of segments. */
export const topicDoubleStarsMax = 3;

/** Most patterns that alternatives (`a,b`) of one pattern may expand to. */
export const topicAlternativesMax = 256;

/** Longest node name. */
export const nodeNameBytesMax = 63;

/** Longest service or method name. */
export const serviceNameBytesMax = 128;

/** Most headers of an event or call. */
export const headersMax = 64;
/** Most bytes of all headers of an event or call together, names and values. */
export const headersBytesMax = 8192;

/**
 * Longest metadata of one request or item: eight times the headers of a call, so that route, token and trace of an RSocket client fit.
 * RSocket itself limits only the metadata of one frame, to 16 MiB.
 */
export const metadataBytesMax = 65_536;

/** Longest payload that a link puts together from fragments, unless both sides agreed on another one. */
export const payloadBytesMax = 67_108_864;

/** Largest encoded event, request or answer. The rest of a payload is for what travels with it. */
export const eventBytesMax: number = payloadBytesMax - 4_194_304;

/** Most groups of one node that can receive the same event or request. Further groups get nothing. */
export const groupsWonMax = 4096;

/** Longest lifetime of an event and longest wait for an answer: the longest time of one Node timer, almost 25 days. */
export const waitMaxMs = 0x7fff_ffff;

/** Largest metadata of a member. Gossip carries only its hash. */
export const memberMetadataBytesMax = 65_536;

/** Largest message of a program in gossip: two fit into a datagram. */
export const spreadBytesMax = 512;
/** Longest topic of such a message. */
export const spreadTopicBytesMax = 64;

/** Largest gossip datagram: an Ethernet frame without IPv6 and UDP headers, and with some space for tunnels. */
export const datagramBytesMax = 1400;

/** The version byte that begins every datagram, hello and batch of this build. */
export const wireVersion = 1;
/** The lowest wire version that this build understands. */
export const wireVersionMin = 1;

/** The lowest and the highest wire version of a node. Two nodes use the highest that both have. */
export interface WireVersions {
  readonly min: number;
  readonly max: number;
}

/** Time that a change must last before stored data ends for it. A file is rewritten, and a revision applied or taken back, in less. */
export const settleMs = 30_000;

/** Segments of all patterns of a new rule or stream of a tenant, with their alternatives expanded. A node subscribes to them in one step. */
export const tenantSegmentsMax = 4096;
