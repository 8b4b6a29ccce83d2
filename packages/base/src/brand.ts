/** Makes `instanceof` work across copies of a class. See docs/internals/loading.md. */

type AnyClass = abstract new (...args: never[]) => object;

const isOrdinaryInstance = Function.prototype[Symbol.hasInstance];

/**
 * Makes `instanceof target` also accept the instances of other classes that were branded with `name`.
 * Subclasses do not inherit that. All copies must extend `root`, which rules out other values quickly.
 */
export function brand(target: AnyClass, name: string, root: AnyClass = Error): void {
  const key = Symbol.for(`quorate.${name}`);
  Object.defineProperty(target.prototype, key, { value: true });
  Object.defineProperty(target, Symbol.hasInstance, {
    configurable: true,
    value(this: AnyClass, value: unknown): boolean {
      if (this !== target) return isOrdinaryInstance.call(this, value);
      return value instanceof root && key in Object.getPrototypeOf(value);
    },
  });
}
