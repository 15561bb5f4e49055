import type { PayloadView } from '../../../base/payload-view.ts';
import type { IncomingStream, StreamSink } from '../api.ts';
import type { Setup, SetupRefusal } from './setup.ts';

/**
 * Callbacks from the engine, the RSocket state machine of one connection, to its owner (`RsocketLink`), which does the
 * I/O. Several of them oblige the owner to call a method of the engine in return, such as `flush` or `shut`. The
 * callbacks MUST NOT throw, except `onRequest`, where an exception ends only that stream.
 */
export interface RsocketEffects {
  /**
   * Requests one call of `flush` after this turn of the event loop. Not called again before that `flush`. With
   * `isLone`, single frames alternate with reads, so no second frame is expected and `flush` need not wait for the end
   * of the turn.
   */
  flushSoon(isLone?: boolean): void;
  /** A client sent SETUP. Accept it, refuse it, or return `'wait'` and call `acceptSetup` or `refuseSetup` later. */
  onSetup(setup: Setup): 'accept' | 'wait' | SetupRefusal;
  /**
   * The peer sent a request. `stream.payload` is valid only during the call. Returns the sink that listens to the
   * stream.
   */
  onRequest(stream: IncomingStream): StreamSink;
  /** The peer sent METADATA_PUSH. The payload is valid only during the call. */
  onMetadataPush(payload: PayloadView): void;
  /** The peer announced a graceful close. Open no more streams, and call `shut` after the last one. */
  onPeerClosing(): void;
  /**
   * The protocol has ended. Close the connection after everything is sent, and call `endStreams` or `ended`, which
   * notify the streams. Called once.
   */
  onEnd(end: EngineEnd): void;
  /** A callback of a stream threw. The stream has been ended, and the failure counted. */
  onCallbackFailed(error: unknown): void;
}

/** Which side ended a connection, with the code and message of its ERROR. */
export interface EngineEnd {
  readonly by: 'self' | 'peer';
  readonly code: number;
  readonly text: string;
}
