package io.github.walpost.spring;

import org.springframework.beans.factory.BeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.sql.init.dependency.DependsOnDatabaseInitialization;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Lazy;
import tools.jackson.databind.json.JsonMapper;

/** Configures the {@link Outbox} bean, also in {@code @DataJpaTest} and {@code @JdbcTest}. */
@AutoConfiguration
@EnableConfigurationProperties(WalpostProperties.class)
public final class OutboxAutoConfiguration {
    @Bean
    @Lazy // a service that only consumes need not choose a database for it
    @ConditionalOnMissingBean
    @DependsOnDatabaseInitialization
    Outbox walpostOutbox(BeanFactory beans, WalpostProperties properties, JsonMapper json) {
        WalpostProperties.Writer settings = properties.outbox();
        return new Outbox(Database.find(beans, settings.dataSource(), settings.transactionManager()), settings.table(), json);
    }
}
