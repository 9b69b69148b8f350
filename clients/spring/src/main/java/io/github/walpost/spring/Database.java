package io.github.walpost.spring;

import java.util.List;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.BeanWrapper;
import org.springframework.beans.PropertyAccessorFactory;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.util.Assert;

/** A transaction manager, and a template whose statements run in its transactions. */
record Database(PlatformTransactionManager manager, JdbcTemplate jdbc) {
    /** Finds the named beans. One name is enough, and without any, the primary transaction manager decides. */
    static Database find(BeanFactory beans, @Nullable String dataSourceName, @Nullable String managerName) {
        List<PlatformTransactionManager> managers;
        if (managerName != null) {
            managers = List.of(beans.getBean(managerName, PlatformTransactionManager.class));
        } else if (dataSourceName != null) {
            managers = beans.getBeanProvider(PlatformTransactionManager.class).stream().toList();
        } else {
            managers = List.of(beans.getBean(PlatformTransactionManager.class));
        }
        if (dataSourceName != null) {
            DataSource named = beans.getBean(dataSourceName, DataSource.class);
            DataSource wanted = named instanceof TransactionAwareDataSourceProxy proxy ? proxy.getTargetDataSource() : named;
            managers = managers.stream().filter(manager -> dataSourceOf(manager) == wanted).toList();
        }
        Assert.state(managers.size() == 1, () -> "Set walpost's transaction-manager to a bean that manages the data source " + dataSourceName);
        DataSource dataSource = dataSourceOf(managers.get(0));
        Assert.state(dataSource != null, "Set walpost's transaction-manager to a JdbcTransactionManager or a JpaTransactionManager");
        return new Database(managers.get(0), new JdbcTemplate(dataSource));
    }

    /** Returns the manager's data source. The managers for JDBC and JPA have this property, but no common interface. */
    private static @Nullable DataSource dataSourceOf(PlatformTransactionManager manager) {
        BeanWrapper properties = PropertyAccessorFactory.forBeanPropertyAccess(manager);
        return properties.isReadableProperty("dataSource") ? (DataSource) properties.getPropertyValue("dataSource") : null;
    }
}
