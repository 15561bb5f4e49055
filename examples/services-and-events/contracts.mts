import { call, defineEvent, defineService } from 'scalebus';
import * as z from 'zod';

export const order = z.object({ item: z.string(), count: z.number().int().positive() });

// A service. Its one method takes an order, and returns how many items are left.
export const stock = defineService('stock', {
  version: '1.0.0',
  methods: { reserve: call({ input: order, output: z.number() }) },
});

// An event. The id of the order is a part of its topic.
export const orderPlaced = defineEvent('/order/{id}/placed', order);
