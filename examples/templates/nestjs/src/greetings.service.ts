import { setTimeout } from 'node:timers/promises';
import { Injectable, Logger, type OnApplicationBootstrap, type OnModuleDestroy } from '@nestjs/common';
import { Quorate } from 'quorate';
import { type Job, Queue } from 'quorate/queue';
import { schedule } from 'quorate/scheduler';

@Injectable()
export class GreetingsService implements OnApplicationBootstrap, OnModuleDestroy {
  readonly queue: Queue<{ name: string }>;
  private readonly logger = new Logger(GreetingsService.name);
  private running: { close(): Promise<void> }[] = [];

  constructor(private readonly db: Quorate) {
    this.queue = new Queue(db, 'greetings');
  }

  onApplicationBootstrap(): void {
    this.running = [
      this.queue.work((job) => this.greet(job)),
      schedule(this.db, 'summary', { cron: '*/5 * * * * *' }, () => this.summarize()),
    ];
  }

  /** Waits for the running handlers. */
  async onModuleDestroy(): Promise<void> {
    await Promise.all(this.running.map((one) => one.close()));
  }

  async read(): Promise<{ greetings: string[]; summary: string | undefined }> {
    const greetings = await this.db.text.map('greeting/');
    return { greetings: [...greetings.values()], summary: await this.db.text.get('summary') };
  }

  private async greet({ data: { name }, signal }: Job<{ name: string }>): Promise<void> {
    this.logger.log(`greeting ${name}`);
    // Stands for slow work, such as sending an email.
    await setTimeout(1_000, undefined, { signal });
    await this.db.text.put(`greeting/${name}`, `Hello, ${name}`);
    this.logger.log(`greeted ${name}`);
  }

  private async summarize(): Promise<void> {
    await this.db.text.put('summary', `${await this.db.text.count('greeting/')} sent`);
  }
}
