import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Test } from '@nestjs/testing';
import { open, Quorate, TestClock } from 'quorate';
import { AppModule } from './app.module';
import { GreetingsService } from './greetings.service';

test('the worker sends a greeting, and the schedule counts it', { timeout: 60_000 }, async (t) => {
  const clock = new TestClock();
  const app = await Test.createTestingModule({ imports: [AppModule] })
    .overrideProvider(Quorate)
    .useValue(await open({ inMemory: true, clock }))
    .compile();
  await app.init();
  t.after(() => app.close());
  const service = app.get(GreetingsService);

  await service.queue.result(await service.queue.add({ name: 'Ada' }, { keepResultMs: 60_000 }));
  await clock.advance(10_000);

  assert.deepEqual(await service.read(), { greetings: ['Hello, Ada'], summary: '1 sent' });
});
