import { after } from '../../../../src/base/clock.ts';
import { ClusterError } from '../../../../src/base/errors.ts';
import type {
  AcceptChannel,
  Channel,
  ChannelListener,
  DialChannel,
} from '../../../../src/state/registry/embedded/channel.ts';
import type { SimNetwork } from '../../../../src/testing/sim-network.ts';

/** Retransmission interval for messages that the network did not deliver. */
const retransmitMs = 300;

interface ChannelEnd {
  readonly host: string;
  listener: ChannelListener | undefined;
  /** Messages that this end has sent and the other end has not received yet. */
  readonly queue: (Uint8Array | 'close')[];
}

/**
 * The transport of `RegistryLab`. A channel is an ordered, two-way stream of messages to a registry server. These
 * channels run directly on the simulated network, without the RSocket links of real nodes. As with TCP, messages are
 * held during a network cut and arrive late.
 */
export class SimChannels {
  /** The processes that accept channels, by machine. */
  readonly servers: Map<string, AcceptChannel> = new Map();
  readonly #network: SimNetwork;
  /** Maps each open end to its peer. */
  readonly #open = new Map<ChannelEnd, ChannelEnd>();

  constructor(network: SimNetwork) {
    this.#network = network;
  }

  dialFrom(host: string): DialChannel {
    return (address, listener) => {
      const near: ChannelEnd = { host, listener, queue: [] };
      const far: ChannelEnd = { host: address, listener: undefined, queue: [] };
      const channel = this.#channel(near, far);
      far.listener = this.servers.get(address)?.(this.#channel(far, near));
      if (far.listener === undefined) this.#send(far, near, 'close');
      return channel;
    };
  }

  /**
   * Breaks all channels of a machine. Messages in flight to the machine are lost, while those that it has sent may
   * still arrive. With `isKilled`, the machine also stops accepting channels. Otherwise its process is notified that
   * they have closed.
   */
  reset(host: string, isKilled: boolean): void {
    if (isKilled) this.servers.delete(host);
    for (const [end, other] of [...this.#open].filter(([one]) => one.host === host)) {
      const { listener } = end;
      this.#close(end, other);
      // `complete` runs the callback in the machine's event loop, as an I/O event.
      if (!isKilled) this.#network.machine(host).loop.complete(() => listener?.closed());
    }
  }

  #channel(end: ChannelEnd, other: ChannelEnd): Channel {
    this.#open.set(end, other);
    return {
      send: (message) => (this.#open.has(end) ? this.#send(end, other, message) : undefined),
      close: () => this.#close(end, other),
    };
  }

  #close(end: ChannelEnd, other: ChannelEnd): void {
    end.listener = undefined;
    if (this.#open.delete(end)) this.#send(end, other, 'close');
  }

  #send(from: ChannelEnd, to: ChannelEnd, item: Uint8Array | 'close'): void {
    // A longer queue already has a transmission scheduled.
    if (from.queue.push(item) === 1) this.#transmit(from, to);
  }

  #transmit(from: ChannelEnd, to: ChannelEnd): void {
    const { simulator, faults } = this.#network;
    if (to.listener === undefined) return;
    // Use the network model of datagrams, whose delay is `undefined` for a lost one. The model of connections would
    // stop both directions at any cut, whereas here a one-way cut can deliver a request and hold its response.
    const delayMs = faults.datagramDelayMs(from.host, to.host, 1);
    simulator.setTimer(after(simulator.now(), delayMs ?? retransmitMs), () => {
      if (delayMs === undefined) this.#transmit(from, to);
      else {
        for (const item of from.queue.splice(0)) {
          this.#network.machine(to.host).loop.complete(() => this.#deliver(to, item));
        }
      }
    });
  }

  #deliver(to: ChannelEnd, item: Uint8Array | 'close'): void {
    const { listener } = to;
    if (item === 'close') {
      to.listener = undefined;
      this.#open.delete(to);
      listener?.closed(closedError);
    } else listener?.message(item);
  }
}

const closedError = new ClusterError('unavailable', 'the simulated channel has closed');
