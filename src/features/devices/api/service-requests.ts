import type { CancelToken } from '../../../base/cancel.ts';

/**
 * Requests that a device protocol can make to the cluster on behalf of a device, in addition to directory lookups. The
 * gateway serves them, and the protocol encodes the response for the device. The `ticket` of a `file` request is the
 * signed part of the file's URL.
 */
export type DeviceServiceRequest =
  /** A request that a responder on the bus answers. The client's later messages do not wait for the response. */
  | {
      readonly kind: 'request';
      readonly name: string;
      readonly input: unknown;
      /** @internal */
      readonly timeoutMs?: number;
      /** @internal */
      readonly cancel?: CancelToken;
      /** @internal Why the request is malformed. A device that may make it gets this as its error. */
      readonly fault?: string;
    }
  /**
   * `wanted` fetches the device's desired values, and `firmware` its pending update. `attributes` fetches its settings
   * and latest values, and also the desired values and the pending update if they can be read.
   */
  | { readonly kind: 'wanted' | 'firmware' }
  | { readonly kind: 'attributes' }
  | { readonly kind: 'file'; readonly ticket: string; readonly offset: number; readonly length: number }
  /** Issues a device its own secret, for a client that has logged in with the secret of its product. */
  | { readonly kind: 'provision'; readonly secretName: 'password' | 'accessToken' }
  /**
   * Issues an access token to a client that need not be logged in. `key` identifies the product, `secret` is that
   * product's secret, and `id` names the new device, which gets a random id without it.
   */
  | {
      readonly kind: 'provision-by-key';
      readonly key: string;
      readonly secret: string;
      readonly id: string | undefined;
    }
  /**
   * Reads a chunk of the file of the pending update, or all of it without `length`. A given title or version must match
   * the update.
   */
  | {
      readonly kind: 'firmware-part';
      readonly offset: number;
      readonly length?: number | undefined;
      readonly title?: string;
      readonly version?: string;
    };

/** The response to a `DeviceServiceRequest`. */
export interface DeviceServiceResponse {
  /** What the responder of a `request` has returned. */
  readonly output?: unknown;
  readonly wanted?: { readonly version: number; readonly values: Readonly<Record<string, unknown>> } | undefined;
  /** The pending firmware update. */
  readonly firmware?: FirmwareMetadata | undefined;
  readonly part?: { readonly bytes: Uint8Array; readonly offset: number; readonly fileBytes: number };
  /** The newly issued secret, keyed by its name. */
  readonly issued?: Readonly<Record<string, string>>;
  /**
   * Set if the request has failed. On a transport with responses, such as HTTP, a built-in request gets a status code
   * instead.
   */
  readonly error?: { readonly code: string; readonly message: string };
}

/** The fields of a `FirmwareOrder` that protocols read. */
export interface FirmwareMetadata {
  readonly title: string;
  readonly version: string;
  readonly size: number;
  readonly sha256: string;
}
