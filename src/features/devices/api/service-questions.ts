/** What a protocol can ask for a device, beside the directory. */
export type ServiceQuestion =
  /** `attributes` gives settings, latest values, and both of the others as far as they can be read. */
  | { readonly kind: 'wanted' | 'firmware' }
  | { readonly kind: 'attributes' }
  | { readonly kind: 'file'; readonly ticket: string; readonly offset: number; readonly length: number }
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
