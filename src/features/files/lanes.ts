import { createFairSerializer } from '../../base/time/serializer.ts';

/**
 * Limits the number of concurrent tasks, such as file reads, to bound their memory and their work in one event loop
 * turn. A lane is a queue that runs one task at a time, and a task joins the shortest of `count` lanes. Each lane
 * schedules the owners of its tasks, such as tenants, fairly. The queues are unbounded, so callers must limit them.
 */
export class Lanes {
  readonly #lanes: readonly { readonly inTurn: ReturnType<typeof createFairSerializer>; tasks: number }[];

  constructor(count: number) {
    this.#lanes = Array.from({ length: count }, () => ({ inTurn: createFairSerializer(), tasks: 0 }));
  }

  async run<Result>(owner: string | undefined, task: () => Promise<Result>): Promise<Result> {
    const lane = this.#lanes.reduce((best, one) => (one.tasks < best.tasks ? one : best));
    lane.tasks += 1;
    try {
      return await lane.inTurn(owner, task);
    } finally {
      lane.tasks -= 1;
    }
  }
}
