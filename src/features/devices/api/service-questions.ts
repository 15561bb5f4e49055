/** What a protocol can ask for a device, beside the directory. */
export type ServiceQuestion =
  /** `attributes` gives settings, latest values, and both of the others as far as they can be read. */
  | { readonly kind: 'wanted' | 'firmware' }
  | { readonly kind: 'attributes' }
  | { readonly kind: 'file'; readonly ticket: string; readonly offset: number; readonly length: number }
  /** A secret of its own, for a client that has logged in with the secret of its product. */
  | { readonly kind: 'provision'; readonly secretName: 'password' | 'accessToken' }
  /** A token, for any client. `key` names the product, and the device of the question does not count. */
  | {
      readonly kind: 'provision-by-key';
      readonly key: string;
      readonly secret: string;
      readonly id: string | undefined;
    }
  /** A part of the file of the open update, or without `length` all of it. A given title or version must be that of the update. */
  | {
      readonly kind: 'firmware-part';
      readonly offset: number;
      readonly length?: number | undefined;
      readonly title?: string;
      readonly version?: string;
    };

/** The answer to a `ServiceQuestion`. */
export interface ServiceAnswer {
  readonly wanted?: { readonly version: number; readonly values: Readonly<Record<string, unknown>> } | undefined;
  /** The open update. */
  readonly firmware?: FirmwareFacts | undefined;
  readonly part?: { readonly bytes: Uint8Array; readonly offset: number; readonly fileBytes: number };
  /** The new secret, by its name. */
  readonly issued?: Readonly<Record<string, string>>;
  /** The question has failed. A request gets a status in place of this. */
  readonly error?: { readonly code: string; readonly message: string };
}

/** What protocols read of a `FirmwareOrder`. */
export interface FirmwareFacts {
  readonly title: string;
  readonly version: string;
  readonly size: number;
  readonly sha256: string;
}
