package io.github.walpost.spring;

import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.flyway.autoconfigure.FlywayConfigurationCustomizer;
import org.springframework.boot.sql.init.dependency.DependsOnDatabaseInitialization;
import org.springframework.context.ApplicationListener;
import org.springframework.context.PayloadApplicationEvent;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Lazy;
import tools.jackson.databind.json.JsonMapper;

/** Configures the {@link Outbox} bean and the migrations, also in {@code @DataJpaTest} and {@code @JdbcTest}. */
@AutoConfiguration
@EnableConfigurationProperties(WalpostProperties.class)
public final class OutboxAutoConfiguration {
    @Bean
    @Lazy // a service that only consumes need not choose a database for it
    @ConditionalOnMissingBean
    @DependsOnDatabaseInitialization
    Outbox walpostOutbox(BeanFactory beans, WalpostProperties properties, JsonMapper json) {
        WalpostProperties.Writer settings = properties.outbox();
        return new Outbox(() -> Database.find(beans, settings.dataSource(), settings.transactionManager()), settings.table(), json, new Tracing(beans));
    }

    @Bean
    EventEmitter walpostEventEmitter(ObjectProvider<Outbox> outbox) {
        return new EventEmitter(outbox);
    }

    /** Emits each {@link OutboxEvent} that is published as an application event, on the publisher's thread and so in its transaction. */
    record EventEmitter(ObjectProvider<Outbox> outbox) implements ApplicationListener<PayloadApplicationEvent<OutboxEvent>> {
        @Override
        public void onApplicationEvent(PayloadApplicationEvent<OutboxEvent> event) {
            outbox.getObject().emit(event.getPayload());
        }

        @Override
        public boolean supportsAsyncExecution() {
            return false;
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(FlywayConfigurationCustomizer.class)
    static class FlywayConfiguration {
        @Bean
        FlywaySchemas walpostFlywaySchemas(WalpostProperties properties) {
            return new FlywaySchemas(properties.consumers().values());
        }
    }
}
