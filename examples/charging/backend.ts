/** The back end: it responds to the chargers, bills their charges, and limits those that are too hot. */
import { createNode, startRules } from 'scalebus';
import { connector } from './connector.ts';
import { charger, invoice } from './contracts.ts';
import { overheating } from './overheating.ts';

const { DATA = 'data', CLUSTER_LABEL: label, SCALEBUS_DATA_KEY: dataKey } = process.env;
const node = createNode({ name: 'backend', label, registry: true, data: DATA, dataKey });
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => void node.stop());
await node.start();

// Every node and the console get the product, also those that never import it.
await node.resources.apply([charger]);
await node.objects.define(connector);
await startRules(node, [overheating]);

// A job can run again after a crash, so pass its id to a payment provider as the idempotency key.
await node.jobs.define(invoice, { retry: { attempts: 10 } }, ({ id, input }) => {
  console.log(`invoice ${id}: ${input.energyWh} Wh for ${input.card}`);
});

/** Stands in for your database of customers. */
const isCustomer = (card: string): boolean => card.startsWith('CARD-');

// OCPP names only the transaction when it stops, so the last two digits of its id are the connector.
const responder = node.devices.respond(charger, {
  authorize: ({ card }) => isCustomer(card),
  start: async ({ connector: number, ...start }, { id }) => {
    const count = await node.objects.get(connector, `${id}/${number}`).start(start);
    return { transaction: count * 100 + number, isAccepted: isCustomer(start.card) };
  },
  stop: ({ transaction, meterWh }, { id }) =>
    node.objects.get(connector, `${id}/${transaction % 100}`).stop({ count: Math.floor(transaction / 100), meterWh }),
});
await responder.ready();
console.log('the back end is ready');
