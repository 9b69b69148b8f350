package io.github.walpost.spring;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.Objects;
import org.flywaydb.core.api.MigrationVersion;
import org.flywaydb.core.api.callback.BaseCallback;
import org.flywaydb.core.api.callback.Context;
import org.flywaydb.core.api.callback.Event;
import org.flywaydb.core.api.configuration.FluentConfiguration;
import org.flywaydb.core.api.migration.JavaMigration;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.flyway.autoconfigure.FlywayConfigurationCustomizer;
import org.springframework.core.io.ClassPathResource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;
import org.springframework.util.ObjectUtils;

/** Makes the Flyway location walpost/flyway/consumer install into the schemas that the consumers name. */
record FlywaySchemas(Collection<WalpostProperties.Consumer> consumers) implements FlywayConfigurationCustomizer {
    @Override
    public void customize(FluentConfiguration flyway) {
        List<String> schemas = consumers.stream().map(WalpostProperties.Consumer::schema).filter(Objects::nonNull).distinct().sorted().toList();
        if (schemas.isEmpty() || Arrays.stream(flyway.getLocations()).noneMatch(at -> at.getDescriptor().matches(".*walpost/flyway(/consumer)?/?"))) {
            return;
        }
        flyway.javaMigrations(ObjectUtils.addObjectToArray(flyway.getJavaMigrations(), new Installation(schemas, readScript())));
        if (consumers.stream().allMatch(consumer -> consumer.schema() != null)) {
            flyway.callbacks(ObjectUtils.addObjectToArray(flyway.getCallbacks(), new Redirection(schemas.get(0))));
        }
    }

    private static String readScript() {
        try {
            return new ClassPathResource("/walpost/consumer.sql", FlywaySchemas.class).getContentAsString(StandardCharsets.UTF_8);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    /** Sets the script's schema. The empty string resets it. */
    private static void selectSchema(Connection connection, String schema) {
        toTemplate(connection).queryForObject("select set_config('walpost.schema', ?, false)", String.class, schema);
    }

    private static JdbcTemplate toTemplate(Connection connection) {
        return new JdbcTemplate(new SingleConnectionDataSource(connection, true));
    }

    /** A repeatable migration that runs the script for each schema. Unlike the location's, it also runs when a schema is added. */
    private record Installation(List<String> schemas, String script) implements JavaMigration {
        @Override
        public @Nullable MigrationVersion getVersion() {
            return null;
        }

        @Override
        public String getDescription() {
            return "walpost consumer schemas";
        }

        @Override
        public Integer getChecksum() {
            return Objects.hash(schemas, script);
        }

        @Override
        public boolean canExecuteInTransaction() {
            return true;
        }

        @Override
        public void migrate(org.flywaydb.core.api.migration.Context context) {
            for (String schema : schemas) {
                selectSchema(context.getConnection(), schema);
                toTemplate(context.getConnection()).execute(script);
            }
            selectSchema(context.getConnection(), "");
        }
    }

    /** Keeps the location's migration out of the default schema. That migration must remain, or Flyway would report it as missing. */
    private static final class Redirection extends BaseCallback {
        private final String schema;

        Redirection(String schema) {
            this.schema = schema;
        }

        @Override
        public boolean supports(Event event, Context context) {
            return event == Event.BEFORE_EACH_MIGRATE || event == Event.AFTER_EACH_MIGRATE;
        }

        @Override
        public void handle(Event event, Context context) {
            if (context.getMigrationInfo().getDescription().equals("walpost consumer")) {
                selectSchema(context.getConnection(), event == Event.BEFORE_EACH_MIGRATE ? schema : "");
            }
        }
    }
}
