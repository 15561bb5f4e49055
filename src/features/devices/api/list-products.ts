import type { GuestWork } from '../../../host/commands/command.js';
import { productsWire } from '../operations.js';
import type { ProductModel } from './product.js';

/** The products that a command may see. It does not wait for a directory that no node has started. */
export async function listProducts(work: GuestWork): Promise<readonly ProductModel[]> {
  const nodes = await work.nodesOf(productsWire.service);
  return nodes.length === 0 ? [] : work.ask(productsWire, undefined);
}
