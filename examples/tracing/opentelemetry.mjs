// Turns the tracing channels of quorate into OpenTelemetry spans. Copy this file, and pass its
// context manager to the SDK:
//   import { contextManager } from './opentelemetry.mjs';
//   new NodeTracerProvider({ spanProcessors }).register({ contextManager });
import { AsyncLocalStorage } from 'node:async_hooks';
import { tracingChannel } from 'node:diagnostics_channel';
import { propagation, ROOT_CONTEXT, SpanKind, SpanStatusCode, trace } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';

const tracer = trace.getTracer('quorate');
const storage = new AsyncLocalStorage();
const spans = new WeakMap();

// A channel activates a span through an AsyncLocalStorage, and the SDK keeps its own private.
class ChannelContextManager extends AsyncLocalStorageContextManager {
  active() {
    return storage.getStore() ?? ROOT_CONTEXT;
  }

  with(context, fn, thisArg, ...args) {
    return storage.run(context, () => fn.apply(thisArg, args));
  }
}

export const contextManager = new ChannelContextManager();

instrument('quorate:call', (event, parent) => {
  // Calls outside of a trace, such as a worker's polling, would each start a new one.
  if (trace.getSpan(parent) === undefined) return parent;
  const kind = event.isEmbedded ? SpanKind.INTERNAL : SpanKind.CLIENT;
  const attributes = { 'db.system.name': 'quorate', 'db.operation.name': event.method };
  return startSpan(event, event.method, { kind, attributes }, parent);
});

instrument(
  'quorate:lock',
  (event, parent) => startSpan(event, 'acquire lock', { attributes: { 'quorate.lock.name': event.name } }, parent),
  (event) => ({ 'quorate.lock.acquired': event.isAcquired }),
);

instrument('quorate:job:add', (event, parent) => {
  const options = { kind: SpanKind.PRODUCER, attributes: jobAttributes(event) };
  const context = startSpan(event, `send ${event.queue}`, options, parent);
  propagation.inject(context, event.traceContext);
  return context;
});

instrument(
  'quorate:job:attempt',
  (event) => {
    const options = { kind: SpanKind.CONSUMER, attributes: jobAttributes(event) };
    return startSpan(event, `process ${event.queue}`, options, propagation.extract(ROOT_CONTEXT, event.traceContext));
  },
  (event) => ({ 'quorate.job.attempt': event.attempt, 'quorate.job.outcome': event.outcome }),
);

/** Runs each operation in the context that `start` returns, and ends its span when it settles. */
function instrument(name, start, finalAttributes = () => ({})) {
  const channel = tracingChannel(name);
  channel.start.bindStore(storage, (event) => start(event, contextManager.active()));
  channel.subscribe({
    error(event) {
      spans.get(event)?.recordException(event.error instanceof Error ? event.error : String(event.error));
      spans.get(event)?.setStatus({ code: SpanStatusCode.ERROR });
    },
    asyncEnd(event) {
      spans.get(event)?.setAttributes(finalAttributes(event)).end();
    },
  });
}

function startSpan(event, name, options, parent) {
  const span = tracer.startSpan(name, options, parent);
  spans.set(event, span);
  return trace.setSpan(parent, span);
}

function jobAttributes({ queue, id }) {
  return { 'messaging.system': 'quorate', 'messaging.destination.name': queue, 'messaging.message.id': id };
}
