import type { Clock } from '../../../base/clock.js';
import type { ClusterError } from '../../../base/errors.js';

/** A connection for whole messages. They arrive in order until it closes. */
export interface Channel {
  /** The bytes MUST NOT change afterwards. Messages wait while the channel connects. */
  send(message: Uint8Array): void;
  /** The own listener gets no more calls. */
  close(): void;
}

/** It is never called inside a call of its channel. */
export interface ChannelListener {
  /** The listener may keep the bytes. */
  message(message: Uint8Array): void;
  /** `error`: why the channel could not connect. */
  closed(error?: ClusterError): void;
}

/** Connects to the node at an address. */
export type DialChannel = (address: string, listener: ChannelListener) => Channel;

/** Takes a channel that another side has opened. */
export type AcceptChannel = (channel: Channel) => ChannelListener;

/** A channel to the voter in this process. */
export function openLocalChannel(clock: Clock, accept: AcceptChannel, near: ChannelListener): Channel {
  const closed = new Set<'near' | 'far'>();
  const end = (own: 'near' | 'far', other: 'near' | 'far'): Channel => {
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
  const listeners = { near, far: accept(end('far', 'near')) };
  return end('near', 'far');
}
