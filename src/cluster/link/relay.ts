/**
 * A relay forwards the bytes of a connection between two members that cannot reach each other. The first member opens a
 * channel of the kind `relay` with the name of the second. The relay connects to that member without TLS and copies
 * bytes in both directions. TLS and the handshake run end to end, so the relay can neither read an encrypted link nor
 * impersonate one of its sides.
 */
import { emptyBytes } from '../../base/bytes.ts';
import { ClusterError } from '../../base/errors.ts';
import { nodeNameBytesMax } from '../../base/limits.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import type { Connection } from '../../io/transport/connections.ts';
import type { IncomingStream, Link, StreamSink } from './api.ts';
import { type DialDeps, toAddress } from './dial.ts';
import { refuse } from './link-hub.ts';
import { type DialGuard, StreamConnection, windowItems } from './stream-connection.ts';

/**
 * Maximum connections that a node relays concurrently. Further ones are rejected, and their nodes try another member.
 */
const relayedMax = 256;
const dialTimeoutMs = 1500;
/** Bytes buffered for one side above which the relay stops reading from the other. */
const waitingBytesMax = 0x4_0000;

/**
 * Returns `deps` for dials to the member `target` through the peer of the link `via`. `guard` can delay the first
 * response and abort the dial before each write.
 */
export function dialThrough(deps: DialDeps, via: Link, target: string, guard?: DialGuard): DialDeps {
  const dial: DialDeps['connections']['dial'] = async (to, options) => {
    const connection = new StreamConnection(deps.clock, `${target} through ${via.peer.name}`, guard);
    const request = { metadata: emptyBytes, data: textToBytes(target), credit: windowItems };
    const stream = via.open({ kind: 'relay', interaction: 'channel', ...request }, connection);
    if (typeof stream === 'string') throw new ClusterError('unavailable', `the link to ${via.peer.name} is ${stream}`);
    connection.attach(stream);
    return deps.connections.tls?.secure(connection, to, options) ?? connection;
  };
  return { ...deps, connections: { dial } };
}

/** Relays connections for other members. */
export class Relay {
  readonly #deps: DialDeps;
  readonly #findAddress: (name: string) => string | undefined;
  #relayedCount = 0;

  /** `findAddress` returns the address of a member only if this node currently reaches it directly. */
  constructor(deps: DialDeps, findAddress: (name: string) => string | undefined) {
    this.#deps = deps;
    this.#findAddress = findAddress;
  }

  /** Accepts a channel of the kind `relay`. The caller has checked that it comes from a member. */
  accept(incoming: IncomingStream): StreamSink {
    const { clock, connections, hub } = this.#deps;
    const { stream, payload } = incoming;
    const name = payload.data();
    const addressString = name.length > nodeNameBytesMax ? undefined : this.#findAddress(bytesToText(name));
    const address = addressString === undefined ? undefined : toAddress(addressString);
    if (address === undefined || this.#relayedCount >= relayedMax) {
      hub.metrics.count('relay-refused');
      return refuse(incoming, address === undefined ? 'no such member is reached from here' : 'too many are relayed');
    }
    this.#relayedCount += 1;
    const dialerSide = new StreamConnection(clock, stream.link.peer.name);
    dialerSide.attach(stream);
    stream.request(windowItems);
    // `tls.below` dials plain TCP, because TLS runs between the two ends.
    (connections.tls?.below ?? connections).dial(address, { timeoutMs: dialTimeoutMs }).then(
      (targetSide) => this.#forwardBothWays(dialerSide, targetSide),
      () => {
        hub.metrics.count('relay-refused');
        this.#relayedCount -= 1;
        dialerSide.destroy();
      },
    );
    return dialerSide;
  }

  /**
   * Copies bytes in both directions between the channel of the member that dialed (`dialerSide`) and the connection to
   * its target (`targetSide`).
   */
  #forwardBothWays(dialerSide: Connection, targetSide: Connection): void {
    this.#deps.hub.metrics.count('relay-opened');
    this.#copy(dialerSide, targetSide, () => undefined);
    this.#copy(targetSide, dialerSide, () => (this.#relayedCount -= 1));
  }

  #copy(from: Connection, to: Connection, onEnded: () => void): void {
    from.listen({
      onBytes: (bytes) => {
        this.#deps.hub.metrics.countRelayed(bytes.length);
        to.write(new Uint8Array(bytes));
        if (to.bufferedBytes > waitingBytesMax) from.pause();
      },
      onDrain: () => to.resume(),
      onClosed: (reason) => {
        // A paused connection would never report that it has closed.
        to.resume();
        if (reason === 'ended') to.end();
        else to.destroy();
        onEnded();
      },
    });
  }
}
