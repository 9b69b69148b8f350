package io.github.walpost.spring;

import java.util.Map;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.boot.actuate.autoconfigure.endpoint.condition.ConditionalOnAvailableEndpoint;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBooleanProperty;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Role;
import org.springframework.transaction.interceptor.TransactionAttributeSource;
import tools.jackson.databind.json.JsonMapper;

/** Configures the consumers of {@code walpost.consumers}, their health indicator and their Actuator endpoint. */
@AutoConfiguration
@EnableConfigurationProperties(WalpostProperties.class)
public final class OutboxConsumerAutoConfiguration {
    @Bean
    OutboxConsumers walpostConsumers(ConfigurableApplicationContext context, WalpostProperties properties, JsonMapper json, StoredTypes storedTypes) {
        return new OutboxConsumers(context, properties, json, storedTypes);
    }

    @Bean
    StoredTypes walpostStoredTypes() {
        return new StoredTypes();
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static IsolationCheck walpostIsolationCheck(ObjectProvider<TransactionAttributeSource> attributes) {
        return new IsolationCheck(attributes.getIfUnique());
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(ConditionalOnAvailableEndpoint.class)
    static class EndpointConfiguration {
        @Bean
        @ConditionalOnAvailableEndpoint
        WalpostEndpoint walpostEndpoint(OutboxConsumers consumers) {
            return new WalpostEndpoint(consumers);
        }
    }

    /** The indicator is off by default, because load balancers ask /actuator/health, and a service can write events while Kafka is down. */
    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(HealthIndicator.class)
    @ConditionalOnBooleanProperty("management.health.walpost.enabled")
    static class HealthConfiguration {
        @Bean
        HealthIndicator walpostHealthIndicator(OutboxConsumers consumers) {
            return () -> {
                Map<String, OutboxConsumers.Status> statuses = consumers.statuses();
                boolean healthy = statuses.values().stream().allMatch(status -> status.problem() == null);
                return (healthy ? Health.up() : Health.down()).withDetails(statuses).build();
            };
        }
    }
}
