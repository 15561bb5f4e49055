/** What the gateways and the back end share. */
import { defineJob, defineProduct } from 'scalebus';
import * as z from 'zod';

/** A transaction id has two digits for the connector. */
const connector = z.int().min(1).max(99);
const time = z.iso.datetime({ offset: true });

export const charger = defineProduct('charger', {
  title: 'Charger',
  silentAfter: '15m',
  properties: {
    model: z.string(),
    energyWh: { schema: z.number(), unit: 'W.h' },
    temperature: { schema: z.number(), unit: 'Cel' },
  },
  events: {
    heartbeat: {},
    status: { data: z.object({ connector: z.int(), status: z.string(), error: z.string() }) },
  },
  commands: {
    limit: { input: z.object({ amperes: z.int().min(0).max(80) }) },
  },
  requests: {
    authorize: { input: z.object({ card: z.string() }), output: z.boolean() },
    start: {
      input: z.object({ connector, card: z.string(), meterWh: z.int(), time }),
      output: z.object({ transaction: z.int(), isAccepted: z.boolean() }),
    },
    stop: { input: z.object({ transaction: z.int(), meterWh: z.int() }) },
  },
});

export const invoice = defineJob('invoice', {
  input: z.object({ card: z.string(), energyWh: z.int() }),
});
