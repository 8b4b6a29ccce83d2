import { Module } from '@nestjs/common';
import { GreetingsController } from './greetings.controller';
import { GreetingsService } from './greetings.service';
import { StoreModule } from './store.module';

@Module({ imports: [StoreModule], controllers: [GreetingsController], providers: [GreetingsService] })
export class AppModule {}
