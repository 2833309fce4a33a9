# The study's figures from the pooled rows, as CSV: Rscript pooled.R TABLES
library(survival)
files <- Sys.glob(file.path(commandArgs(trailingOnly = TRUE)[1], "*", "nafld.csv"))
periods <- do.call(rbind, lapply(files, read.csv))
persons <- periods[periods$period == "first", ]
figures <- NULL
add <- function(figure, estimate, low = NA, high = NA) figures <<- rbind(figures, data.frame(figure, estimate, low, high))
add_ratio <- function(figure, estimate, variance) {
  ends <- exp(estimate + qnorm(c(0.025, 0.975)) * sqrt(variance))
  add(figure, exp(estimate), ends[1], ends[2])
}

for (cohort in c("control", "NAFLD")) {
  rows <- persons[persons$cohort == cohort, ]
  add(paste("persons,", cohort), nrow(rows))
  add(paste("deaths,", cohort), sum(rows$dead))
  add(paste("percent female,", cohort), 100 * mean(rows$sex == "female"))
  for (column in c("age", "bmi", "followed")) {
    quartiles <- quantile(rows[[column]], c(0.25, 0.5, 0.75), na.rm = TRUE, names = FALSE)
    add(paste0(c("q1", "median", "q3"), " of ", column, ", ", cohort), quartiles)
  }
  curve <- summary(survfit(Surv(followed / 365.25, dead) ~ 1, rows, conf.type = "log-log"), times = 10)
  add(paste("percent dead at 10 years,", cohort), 100 * (1 - curve$surv), 100 * (1 - curve$upper), 100 * (1 - curve$lower))
}

for (burden in c("0 to 2", "3")) {
  rows <- periods[(periods$comorbidities == 3) == (burden == "3"), ]
  for (status in c("no", "yes")) {
    group <- rows[rows$nafld == status, ]
    fit <- glm(died ~ offset(log((stop - start) / 365250)), poisson, group)
    variance <- sandwich::vcovCL(fit, cluster = group$id, type = "HC0", cadjust = FALSE)
    add_ratio(paste0("rate, ", status, ", ", burden), coef(fit)[[1]], variance[1, 1])
  }
  fit <- coxph(Surv(age + start / 365.25, age + stop / 365.25, died) ~ nafld + sex, rows, cluster = id)
  add_ratio(paste("hazard ratio of NAFLD,", burden), coef(fit)[[1]], vcov(fit)[1, 1])
}

# This basis spans the same curves as rcs(age, c(40, 60, 80)).
spline <- function(age) splines::ns(age, knots = 60, Boundary.knots = c(40, 80))
fit <- coxph(Surv(start, stop, died) ~ nafld + sex + spline(age) + strata(comorbidities), periods, cluster = id)
contrasts <- list(
  "adjusted hazard ratio, NAFLD" = c(1, 0, 0, 0),
  "adjusted hazard ratio, male" = c(0, 1, 0, 0),
  "adjusted hazard ratio, age 70 against 50" = c(0, 0, spline(70) - spline(50))
)
for (figure in names(contrasts)) {
  weights <- contrasts[[figure]]
  add_ratio(figure, sum(weights * coef(fit)), drop(weights %*% vcov(fit) %*% weights))
}
write.csv(figures, stdout(), row.names = FALSE)
