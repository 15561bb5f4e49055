import { boolean, fields } from '../../config/kinds.ts';

/** The option `telemetry` of a node. */
export const telemetryFields = fields(
  {
    /** Passes the spans of events, devices, rules, bridges and streams to the OpenTelemetry SDK of the process. */
    sdk: boolean({
      defaultValue: false,
      flag: '--trace',
      variable: 'SCALEBUS_TRACE',
      key: 'trace',
      about: 'pass spans to the OpenTelemetry SDK of this process',
    }),
    /** Publishes on `/trace/**` and `/logging/**` while somebody subscribes there. */
    follow: boolean({ defaultValue: true }),
  },
  { defaultValue: {} },
);
