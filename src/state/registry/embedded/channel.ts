import type { Clock } from '../../../base/clock.ts';
import type { ClusterError } from '../../../base/errors.ts';

/**
 * A message-oriented connection to a node of the embedded registry, from a client or from another voter. Messages
 * arrive whole and in order until it closes.
 */
export interface Channel {
  /** The caller MUST NOT modify the bytes afterwards. Messages are queued while the channel connects. */
  send(message: Uint8Array): void;
  /** Closes the channel. The listener on this side gets no more calls. */
  close(): void;
}

/** Receives the events of a channel. It is never called synchronously from `send` or `close`. */
export interface ChannelListener {
  /** The listener may retain the bytes. */
  message(message: Uint8Array): void;
  /** `error` is set if the channel could not connect. */
  closed(error?: ClusterError): void;
}

/** Connects to the node at an address. */
export type DialChannel = (address: string, listener: ChannelListener) => Channel;

/** Accepts a channel that a peer has opened. */
export type AcceptChannel = (channel: Channel) => ChannelListener;

/**
 * Opens an in-memory channel to the voter in this process. `near` is the listener of the side that dials, and `accept`
 * supplies that of the voter's side.
 */
export function openLocalChannel(clock: Clock, accept: AcceptChannel, near: ChannelListener): Channel {
  const closed = new Set<'near' | 'far'>();
  const createSide = (own: 'near' | 'far', other: 'near' | 'far'): Channel => {
    const deliver = (run: (listener: ChannelListener) => void): void => {
      if (!closed.has(own)) clock.afterTurn(() => (closed.has(other) ? undefined : run(listeners[other])));
    };
    return {
      send: (message) => deliver((listener) => listener.message(message)),
      close: () => {
        deliver((listener) => listener.closed());
        closed.add(own);
      },
    };
  };
  const listeners = { near, far: accept(createSide('far', 'near')) };
  return createSide('near', 'far');
}
