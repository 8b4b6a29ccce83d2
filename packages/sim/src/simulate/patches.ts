/** Changes to global objects that can be undone. */
import { type CurrentProcess, currentProcess } from './process-context.ts';

type Replacement = (current: CurrentProcess, ...args: never[]) => unknown;

/** The functions that {@link Patches.replace} has installed. */
export const replacements: WeakSet<object> = new WeakSet();

export class Patches {
  readonly #undo: (() => void)[] = [];
  readonly #appliesTo: (current: CurrentProcess) => boolean;

  /** `appliesTo` selects the processes that {@link replace} affects. Default: all. */
  constructor(appliesTo: (current: CurrentProcess) => boolean = () => true) {
    this.#appliesTo = appliesTo;
  }

  define(owner: object, name: string, descriptor: PropertyDescriptor): void {
    const original = Object.getOwnPropertyDescriptor(owner, name);
    Object.defineProperty(owner, name, {
      ...descriptor,
      configurable: true,
      enumerable: original?.enumerable === true,
    });
    this.#undo.push(() =>
      original === undefined ? Reflect.deleteProperty(owner, name) : Object.defineProperty(owner, name, original),
    );
  }

  set(owner: object, name: string, value: unknown): void {
    this.define(owner, name, { value, writable: true });
  }

  /** Replaces methods for the callers that run in a simulated process. */
  replace(owner: object, methods: Readonly<Record<string, Replacement>>): void {
    for (const [name, replacement] of Object.entries(methods)) {
      const original = Reflect.get(owner, name) as (...args: unknown[]) => unknown;
      const method = (...args: never[]): unknown => {
        const current = currentProcess.getStore();
        if (current === undefined || !this.#appliesTo(current)) return original.apply(owner, args);
        return replacement(current, ...args);
      };
      replacements.add(method);
      this.set(owner, name, method);
    }
  }

  restore(): void {
    for (const undo of this.#undo.splice(0).reverse()) undo();
  }
}
