function ignore(): void {}

/** A promise with the functions that settle it. */
export class Pending<Value = void> {
  resolve: (value: Value) => void = ignore;
  reject: (error: unknown) => void = ignore;
  readonly promise: Promise<Value> = new Promise((resolve, reject) => {
    this.resolve = resolve;
    this.reject = reject;
  });
}
