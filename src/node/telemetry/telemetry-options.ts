import { checkFlag, checkOptionNames } from '../../core/option-checks.js';

/** Where the spans and log lines of a node go. */
export interface TelemetryOptions {
  /** Gives the spans of events, devices, rules, bridges and streams to the OpenTelemetry SDK of the process. @defaultValue false */
  readonly sdk?: boolean;
  /** Publishes on `/trace/**` and `/logging/**` while somebody subscribes there. @defaultValue true */
  readonly follow?: boolean;
}

/** Throws `invalid-options`. */
export function resolveTelemetry(options: TelemetryOptions = {}): Required<TelemetryOptions> {
  checkOptionNames(options, new Set(['sdk', 'follow']), 'telemetry');
  const { sdk = false, follow = true } = options;
  checkFlag('option telemetry.sdk', sdk);
  checkFlag('option telemetry.follow', follow);
  return { sdk, follow };
}
