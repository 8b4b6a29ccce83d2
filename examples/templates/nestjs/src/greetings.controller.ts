import { BadRequestException, Body, Controller, Get, HttpCode, Post } from '@nestjs/common';
import { GreetingsService } from './greetings.service';

@Controller('greetings')
export class GreetingsController {
  constructor(private readonly greetings: GreetingsService) {}

  @Get()
  read(): Promise<unknown> {
    return this.greetings.read();
  }

  @Post()
  @HttpCode(202)
  async add(@Body('name') name: unknown): Promise<{ id: string }> {
    if (typeof name !== 'string') throw new BadRequestException('name must be a string');
    return { id: await this.greetings.queue.add({ name }) };
  }
}
